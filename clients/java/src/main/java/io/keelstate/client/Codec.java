package io.keelstate.client;

/**
 * Converts between a Java type and the bytes of a declared type; see docs/formats/key-types.md and {@link Codecs}.
 * Both directions throw {@link IllegalArgumentException} for what they cannot convert. A codec must be thread-safe.
 */
public interface Codec<T> {
    /** The name of the declared type, such as {@code int64} or {@code tuple(string,int32)}. */
    String type();

    /** Returns the stored form of a value, which is never null. Equal keys must give equal bytes. */
    byte[] encode(T value);

    /** Returns the value that {@link #encode} has turned into these bytes. */
    T decode(byte[] bytes);
}
