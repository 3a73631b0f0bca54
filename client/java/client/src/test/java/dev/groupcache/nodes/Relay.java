// A TCP relay on loopback, which cuts one client off from a healthy node.
package dev.groupcache.nodes;

import java.io.Closeable;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** A client that has only its address reaches the other nodes through the one behind it. */
public final class Relay implements AutoCloseable {
    private final String host;
    private final int port;
    private final ServerSocket server;
    private final Set<Socket> sockets = ConcurrentHashMap.newKeySet();
    private volatile boolean isCut;

    /** The target is "host:port". */
    public Relay(String target) {
        host = target.split(":")[0];
        port = Integer.parseInt(target.split(":")[1]);
        try {
            server = new ServerSocket(0, 200, InetAddress.getByName("127.0.0.1"));
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
        spawn(this::accept);
    }

    public String address() {
        return "127.0.0.1:" + server.getLocalPort();
    }

    /** Closes its connections, and new ones at their first data. */
    public void cut() {
        isCut = true;
        sockets.forEach(Relay::closeSocket);
    }

    public void restore() {
        isCut = false;
    }

    @Override
    public void close() {
        closeSocket(server);
        sockets.forEach(Relay::closeSocket);
    }

    private void accept() {
        try {
            while (true) {
                Socket client = server.accept();
                Socket node = new Socket(host, port);
                sockets.add(client);
                spawn(() -> copy(client, node));
                spawn(() -> copy(node, client));
            }
        } catch (IOException closed) {
            closeSocket(server);
        }
    }

    private void copy(Socket from, Socket to) {
        byte[] buffer = new byte[16 << 10];
        try (from;
                to) {
            to.setTcpNoDelay(true);
            int count = from.getInputStream().read(buffer);
            while (count > 0 && !isCut) {
                to.getOutputStream().write(buffer, 0, count);
                count = from.getInputStream().read(buffer);
            }
        } catch (IOException closed) {
            sockets.remove(from);
        }
    }

    private static void closeSocket(Closeable socket) {
        try {
            socket.close();
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    private static void spawn(Runnable task) {
        Thread thread = new Thread(task, "relay");
        thread.setDaemon(true);
        thread.start();
    }
}
