// The codec for text.
package dev.groupcache;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;

enum StringCodec implements Codec<String> {
    INSTANCE;

    private static final char REPLACEMENT_CHARACTER = 0xFFFD;

    @Override
    public byte[] encode(String value) {
        return Arguments.text("value", value).getBytes(UTF_8);
    }

    @Override
    public String decode(byte[] data) throws CharacterCodingException {
        String value = new String(data, UTF_8);
        // The strict decoder is slower, and only needed if the lenient one may have replaced something.
        if (value.indexOf(REPLACEMENT_CHARACTER) >= 0) {
            return UTF_8.newDecoder().decode(ByteBuffer.wrap(data)).toString();
        }
        return value;
    }
}
