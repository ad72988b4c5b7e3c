package io.keelstate.client.internal;

import java.security.cert.CertificateException;
import java.security.cert.X509Certificate;
import java.time.Instant;
import java.util.Arrays;
import javax.annotation.Nullable;
import javax.net.ssl.SSLPeerUnverifiedException;
import javax.net.ssl.SSLSession;

/** The node at the other end of an open connection, which must stay trusted. */
final class Peer {
    final SSLSession session;
    private final String host;
    @Nullable
    private Trust verifiedBy;
    private Instant expires = Instant.MIN;

    Peer(SSLSession session, String host) {
        this.session = session;
        this.host = host;
    }

    /** Why the node is no longer trusted, or null. */
    @Nullable
    String distrust(Trust trust) {
        if (trust.equals(verifiedBy) && Instant.now().isBefore(expires)) {
            return null;
        }
        try {
            expires = trust.verify(
                    Arrays.stream(session.getPeerCertificates()).map(X509Certificate.class::cast).toList(), host);
            verifiedBy = trust;
            return null;
        } catch (CertificateException | SSLPeerUnverifiedException e) {
            return "the node's certificate is no longer trusted: " + e.getMessage();
        }
    }
}
