package io.keelstate.client.internal;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.math.BigInteger;
import java.security.GeneralSecurityException;
import java.security.KeyException;
import java.security.KeyFactory;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Reads the PEM files that Go reads. Blocks of other types and text between blocks are passed over. */
final class Pem {
    private static final Pattern BLOCK = Pattern.compile("-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END ", Pattern.DOTALL);
    private static final int OCTET_STRING = 0x04;
    private static final int SEQUENCE = 0x30;
    private static final int LONG_LENGTH = 0x80;
    private static final byte[] VERSION_0 = {0x02, 0x01, 0x00};

    private Pem() {
    }

    static X509Certificate[] certificates(String file, String text) throws CertificateException {
        List<X509Certificate> found = new ArrayList<>();
        for (Matcher block = BLOCK.matcher(text); block.find();) {
            if (block.group(1).equals("CERTIFICATE")) {
                found.add((X509Certificate) CertificateFactory.getInstance("X.509")
                        .generateCertificate(new ByteArrayInputStream(Base64.getMimeDecoder().decode(block.group(2)))));
            }
        }
        if (found.isEmpty()) {
            throw new CertificateException(file + " has no certificate");
        }
        if (found.size() != text.split("-----BEGIN CERTIFICATE", -1).length - 1) { // or a CA would be lost unnoticed
            throw new CertificateException(file + " has an incomplete certificate");
        }
        return found.toArray(X509Certificate[]::new);
    }

    /** Takes PKCS #8, PKCS #1 and SEC 1. The last two lack the algorithm, which the public key has. */
    static PrivateKey privateKey(String text, PublicKey pair) throws GeneralSecurityException {
        for (Matcher block = BLOCK.matcher(text); block.find();) {
            if (block.group(1).endsWith("PRIVATE KEY")) {
                if (block.group().contains("ENCRYPTED")) {
                    throw new KeyException("tls.key is encrypted");
                }
                byte[] key = Base64.getMimeDecoder().decode(block.group(2));
                if (!block.group(1).equals("PRIVATE KEY")) {
                    key = der(SEQUENCE, VERSION_0, firstElement(pair.getEncoded()), der(OCTET_STRING, key));
                }
                return KeyFactory.getInstance(pair.getAlgorithm()).generatePrivate(new PKCS8EncodedKeySpec(key));
            }
        }
        throw new KeyException("tls.key has no private key");
    }

    /** The first element of a sequence, if that has fewer than 128 bytes. */
    private static byte[] firstElement(byte[] sequence) {
        int start = 2 + ((sequence[1] & LONG_LENGTH) == 0 ? 0 : sequence[1] & (LONG_LENGTH - 1));
        return Arrays.copyOfRange(sequence, start, start + 2 + sequence[start + 1]);
    }

    private static byte[] der(int tag, byte[]... contents) {
        int length = Arrays.stream(contents).mapToInt(content -> content.length).sum();
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        out.write(tag);
        int bytes = Math.max(1, (BigInteger.valueOf(length).bitLength() + 7) / 8);
        if (length >= LONG_LENGTH) {
            out.write(LONG_LENGTH | bytes);
        }
        for (int i = bytes - 1; i >= 0; i--) {
            out.write(length >> 8 * i);
        }
        Arrays.stream(contents).forEach(out::writeBytes);
        return out.toByteArray();
    }
}
