package io.keelstate.client.internal;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.nio.charset.CodingErrorAction;
import java.nio.charset.StandardCharsets;
import java.security.cert.CertificateException;
import java.util.HashSet;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A revocation list; see docs/formats/revoked.md. It is immutable. */
final class Revoked {
    static final String FILE = "revoked.txt";
    static final Revoked NONE = new Revoked();

    private static final String MAGIC = "keelstate-revoked";
    /** Stands for bytes that are not UTF-8. No valid text has half of a surrogate pair. */
    private static final int MALFORMED = 0xdc00;
    private static final Pattern CONTENT = Pattern.compile("\\P{IsWhite_Space}(.*\\P{IsWhite_Space})?", Pattern.DOTALL);
    /** It allows unassigned characters, because keelctl may know a later Unicode than the JVM. */
    private static final Pattern NEEDS_QUOTES = Pattern.compile("[\"\\p{Z}\\p{Cc}\\p{Cf}\\p{Co}\\p{Cs}]");
    /** One character or escape of a Go string literal. */
    private static final Pattern QUOTED = Pattern.compile("\\G(?:[^\"\\\\]|\\\\(?:[abfnrtv\\\\\"]|[0-3][0-7]{2}"
            + "|x\\p{XDigit}{2}|u\\p{XDigit}{4}|U00\\p{XDigit}{6}))");

    private final Set<String> names = new HashSet<>();
    private final Set<BigInteger> serials = new HashSet<>();

    private Revoked() {
    }

    /** One bad line spoils the file. Skipping it would admit a certificate that the operator believes revoked. */
    static Revoked parse(byte[] file) throws IOException {
        Revoked list = new Revoked();
        boolean begun = false;
        int number = 0;
        for (String raw : decode(file).replaceFirst("^\\x{feff}", "").split("\n", -1)) {
            number++;
            String line = trim(raw);
            if (line.isEmpty() || line.startsWith("#")) {
                continue;
            }
            String[] words = line.replaceFirst("\t", " ").split(" ", 2);
            String value = words.length == 2 ? trim(words[1]) : "";
            if (begun) {
                list.add(words[0], value, FILE + ": line " + number);
            } else if (!words[0].equals(MAGIC)) {
                break;
            } else if (!value.equals("1")) {
                throw new IOException(FILE + " has another format version than 1; upgrade the client");
            }
            begun = true;
        }
        if (!begun) {
            throw new IOException(FILE + " must start with \"" + MAGIC + " 1\"; remove it if nothing is revoked");
        }
        return list;
    }

    void check(String name, BigInteger serial) throws CertificateException {
        if (names.contains(name) || serials.contains(serial)) {
            throw new CertificateException("the certificate of \"" + name + "\" with serial " + serial.toString(16)
                    + " is revoked by its " + (names.contains(name) ? "name" : "serial") + " in " + FILE
                    + "; issue another one with keelctl certs or your CA");
        }
    }

    private void add(String kind, String value, String where) throws IOException {
        if (kind.equals("name")) {
            String name = NEEDS_QUOTES.matcher(value).find() ? unquote(value) : value;
            if (name.isEmpty()) {
                throw new IOException(where + " has not one name; put a name with spaces in double quotes, "
                        + "and comments on their own lines");
            }
            names.add(name);
        } else if (kind.equals("serial") && value.replace(":", "").matches("\\p{XDigit}{1,64}")) {
            serials.add(new BigInteger(value.replace(":", ""), 16));
        } else {
            throw new IOException(where + " is invalid; write name NAME, or serial and 1 to 64 hexadecimal digits");
        }
    }

    /** Gives the empty string for what is no Go string literal. */
    private static String unquote(String literal) throws IOException {
        if (literal.length() < 2 || !literal.startsWith("\"") || !literal.endsWith("\"")) {
            return "";
        }
        String inner = literal.substring(1, literal.length() - 1);
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        int end = 0;
        for (Matcher next = QUOTED.matcher(inner); next.find(); end = next.end()) {
            String item = next.group();
            if (!item.startsWith("\\")) {
                write(out, item.codePointAt(0) == MALFORMED ? 0xfffd : item.codePointAt(0));
            } else if (item.length() == 2) {
                out.write("\007\b\f\n\r\t\013\\\"".charAt("abfnrtv\\\"".indexOf(item.charAt(1))));
            } else if (item.length() == 4) {
                out.write(item.charAt(1) == 'x' ? Integer.parseInt(item, 2, 4, 16) : Integer.parseInt(item, 1, 4, 8));
            } else {
                int point = Integer.parseInt(item.substring(2), 16);
                if (!Character.isValidCodePoint(point) || Character.getType(point) == Character.SURROGATE) {
                    return "";
                }
                write(out, point);
            }
        }
        return end == inner.length() ? decode(out.toByteArray()) : "";
    }

    private static void write(ByteArrayOutputStream out, int point) {
        out.writeBytes(Character.toString(point).getBytes(StandardCharsets.UTF_8));
    }

    private static String decode(byte[] bytes) throws IOException {
        return StandardCharsets.UTF_8.newDecoder().onMalformedInput(CodingErrorAction.REPLACE)
                .replaceWith(Character.toString(MALFORMED)).decode(ByteBuffer.wrap(bytes)).toString();
    }

    private static String trim(String text) {
        Matcher content = CONTENT.matcher(text);
        return content.find() ? content.group() : "";
    }
}
