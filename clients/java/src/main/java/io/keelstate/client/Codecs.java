package io.keelstate.client;

import io.keelstate.client.internal.KeyHash;
import io.keelstate.client.internal.Limits;
import io.keelstate.client.internal.Tuples;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Function;
import java.util.stream.Collectors;

/** The codecs of all declared types. They write the same bytes as the Go client and keelctl. */
public final class Codecs {
    /** A signed 32-bit integer. The encodings sort as the numbers do. */
    public static final Codec<Integer> INT32 = of("int32",
            value -> ByteBuffer.allocate(4).putInt(value ^ Integer.MIN_VALUE).array(),
            bytes -> KeyHash.sized(bytes, 4).getInt() ^ Integer.MIN_VALUE);
    /** A signed 64-bit integer. The encodings sort as the numbers do. */
    public static final Codec<Long> INT64 = of("int64",
            value -> ByteBuffer.allocate(8).putLong(value ^ Long.MIN_VALUE).array(),
            bytes -> KeyHash.sized(bytes, 8).getLong() ^ Long.MIN_VALUE);
    /** Text in UTF-8. A string with half of a surrogate pair is refused. */
    public static final Codec<String> STRING = of("string", Codecs::encodeText, Codecs::decodeText);
    /** Arrays are not copied: leave them alone until the call has completed. */
    public static final Codec<byte[]> BYTES = of("bytes", value -> value, bytes -> bytes);
    /** A boolean in one byte. */
    public static final Codec<Boolean> BOOL = of("bool", value -> new byte[] {(byte) (value ? 1 : 0)}, Codecs::decodeBool);
    /** For values only. */
    public static final Codec<Double> FLOAT64 = of("float64", Codecs::encodeFloat, Codecs::decodeFloat);
    /** The text of a JSON document, for values only. The cluster refuses text that is not JSON. */
    public static final Codec<String> JSON = of("json", Codecs::encodeText, Codecs::decodeText);

    private static final int MAX_TUPLE_FIELDS = 32;

    private Codecs() {
    }

    /** A tuple of 1 to 32 fields, each a string, int32, int64, bool or bytes. */
    public static Codec<List<Object>> tuple(Codec<?>... fields) {
        List<Codec<?>> codecs = List.of(fields);
        if (codecs.isEmpty() || codecs.size() > MAX_TUPLE_FIELDS) {
            throw Limits.invalid("type", "a tuple has " + codecs.size() + " fields; give 1 to " + MAX_TUPLE_FIELDS);
        }
        String type = codecs.stream().map(Codec::type).collect(Collectors.joining(",", "tuple(", ")"));
        KeyHash.of(type); // refuses other types of fields
        return of(type, value -> encodeTuple(codecs, value), bytes -> decodeTuple(codecs, bytes));
    }

    /** Stores a class of yours as the type of another codec. */
    public static <T, S> Codec<T> adapt(Codec<S> stored, Function<T, S> to, Function<S, T> from) {
        return of(stored.type(), value -> stored.encode(to.apply(value)), bytes -> from.apply(stored.decode(bytes)));
    }

    private static <T> Codec<T> of(String type, Function<T, byte[]> encoder, Function<byte[], T> decoder) {
        return new Codec<>() {
            @Override
            public String type() {
                return type;
            }

            @Override
            public byte[] encode(T value) {
                return encoder.apply(value);
            }

            @Override
            public T decode(byte[] bytes) {
                return decoder.apply(bytes);
            }
        };
    }

    private static byte[] encodeText(String text) {
        for (int i = 0; i < text.length(); i++) {
            // getBytes would write a question mark, so two strings would be one key.
            if (Character.isSurrogate(text.charAt(i)) && !Character.isSupplementaryCodePoint(text.codePointAt(i++))) {
                throw new IllegalArgumentException("the string has half of a surrogate pair; store such data as bytes");
            }
        }
        return text.getBytes(StandardCharsets.UTF_8);
    }

    private static String decodeText(byte[] bytes) {
        try {
            return StandardCharsets.UTF_8.newDecoder().decode(ByteBuffer.wrap(bytes)).toString();
        } catch (CharacterCodingException e) {
            throw new IllegalArgumentException("the bytes are not UTF-8", e);
        }
    }

    private static boolean decodeBool(byte[] bytes) {
        byte value = KeyHash.sized(bytes, 1).get();
        if (value != 0 && value != 1) {
            throw new IllegalArgumentException("a bool is 00 or 01");
        }
        return value == 1;
    }

    private static byte[] encodeFloat(double value) {
        long bits = Double.doubleToLongBits(value);
        return ByteBuffer.allocate(8).putLong(bits < 0 ? ~bits : bits ^ Long.MIN_VALUE).array();
    }

    private static double decodeFloat(byte[] bytes) {
        long stored = KeyHash.sized(bytes, 8).getLong();
        long bits = stored < 0 ? stored ^ Long.MIN_VALUE : ~stored;
        double value = Double.longBitsToDouble(bits);
        if (Double.doubleToLongBits(value) != bits) {
            throw new IllegalArgumentException("the bytes are not the canonical NaN");
        }
        return value;
    }

    @SuppressWarnings("unchecked") // a field of another class fails in its codec
    private static byte[] encodeTuple(List<Codec<?>> codecs, List<Object> values) {
        if (values.size() != codecs.size()) {
            throw new IllegalArgumentException("the tuple has " + values.size() + " fields; give " + codecs.size());
        }
        List<byte[]> fields = new ArrayList<>(codecs.size());
        for (int i = 0; i < codecs.size(); i++) {
            if (values.get(i) == null) {
                throw new IllegalArgumentException("field " + i + " of the tuple is null; give a value");
            }
            try {
                fields.add(((Codec<Object>) codecs.get(i)).encode(values.get(i)));
            } catch (ClassCastException e) {
                throw new IllegalArgumentException("field " + i + " of the tuple is a " + values.get(i).getClass().getName()
                        + "; give a value for " + codecs.get(i).type(), e);
            }
        }
        return Tuples.join(fields);
    }

    private static List<Object> decodeTuple(List<Codec<?>> codecs, byte[] bytes) {
        List<byte[]> fields = Tuples.split(bytes, codecs.size());
        List<Object> values = new ArrayList<>(codecs.size());
        for (int i = 0; i < codecs.size(); i++) {
            values.add(codecs.get(i).decode(fields.get(i)));
        }
        return values;
    }
}
