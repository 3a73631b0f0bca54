// The codec for byte arrays.
package dev.groupcache;

enum BytesCodec implements Codec<byte[]> {
    INSTANCE;

    @Override
    public byte[] encode(byte[] value) {
        return value.clone();
    }

    @Override
    public byte[] decode(byte[] data) {
        return data.clone();
    }
}
