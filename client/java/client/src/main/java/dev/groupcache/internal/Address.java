// One IP address of a target.
package dev.groupcache.internal;

import io.netty.util.NetUtil;
import java.net.InetAddress;

/** One IP address of a target. */
public record Address(Target target, InetAddress ip) {
    @Override
    public String toString() {
        return NetUtil.toSocketAddressString(NetUtil.toAddressString(ip), target.port());
    }
}
