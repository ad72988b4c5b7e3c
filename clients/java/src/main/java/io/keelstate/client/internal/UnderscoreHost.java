package io.keelstate.client.internal;

import java.net.Socket;
import java.security.cert.CertificateException;
import java.security.cert.X509Certificate;
import java.util.List;
import java.util.Objects;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.X509ExtendedTrustManager;
import javax.net.ssl.X509TrustManager;

/** Verifies a host whose name has a '_', which gRPC and the JDK refuse to do. */
final class UnderscoreHost {
    /** The type of a DNS name among a certificate's alternative names. */
    private static final Integer DNS_NAME = 2;

    private UnderscoreHost() {
    }

    /** Trusts a server whose chain the authorities accept and whose certificate names the host. */
    static final class Trust extends X509ExtendedTrustManager {
        private final X509TrustManager authorities;
        private final String host;

        Trust(X509TrustManager authorities, String host) {
            this.authorities = authorities;
            this.host = host.replaceFirst("\\.$", "");
        }

        @Override
        public void checkServerTrusted(X509Certificate[] chain, String type) throws CertificateException {
            authorities.checkServerTrusted(chain, type);
            String wildcard = host.replaceFirst("^[^.]+(?=\\.)", "*");
            for (List<?> name : Objects.requireNonNullElse(chain[0].getSubjectAlternativeNames(), List.<List<?>>of())) {
                if (DNS_NAME.equals(name.get(0)) && name.get(1) instanceof String dns
                        && (dns.equalsIgnoreCase(host) || dns.equalsIgnoreCase(wildcard))) {
                    return;
                }
            }
            throw new CertificateException("it does not name " + host);
        }

        @Override
        public void checkServerTrusted(X509Certificate[] chain, String type, Socket over) throws CertificateException {
            checkServerTrusted(chain, type);
        }

        @Override
        public void checkServerTrusted(X509Certificate[] chain, String type, SSLEngine by) throws CertificateException {
            checkServerTrusted(chain, type);
        }

        @Override
        public void checkClientTrusted(X509Certificate[] chain, String type) throws CertificateException {
            throw new CertificateException("a client has no clients");
        }

        @Override
        public void checkClientTrusted(X509Certificate[] chain, String type, Socket over) throws CertificateException {
            checkClientTrusted(chain, type);
        }

        @Override
        public void checkClientTrusted(X509Certificate[] chain, String type, SSLEngine by) throws CertificateException {
            checkClientTrusted(chain, type);
        }

        @Override
        public X509Certificate[] getAcceptedIssuers() {
            return authorities.getAcceptedIssuers();
        }
    }
}
