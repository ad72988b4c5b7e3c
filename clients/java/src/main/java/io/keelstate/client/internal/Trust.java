package io.keelstate.client.internal;

import io.grpc.netty.shaded.io.netty.util.NetUtil;
import java.io.IOException;
import java.net.InetAddress;
import java.security.GeneralSecurityException;
import java.security.cert.CertPathBuilder;
import java.security.cert.CertStore;
import java.security.cert.CertificateException;
import java.security.cert.CollectionCertStoreParameters;
import java.security.cert.PKIXBuilderParameters;
import java.security.cert.PKIXCertPathBuilderResult;
import java.security.cert.TrustAnchor;
import java.security.cert.X509CertSelector;
import java.security.cert.X509Certificate;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import javax.naming.NamingException;
import javax.naming.directory.Attribute;
import javax.naming.ldap.LdapName;
import javax.naming.ldap.Rdn;

/** Decides by the Go client's rules whether a peer is a node of the cluster. It is immutable. */
record Trust(List<X509Certificate> authorities, Revoked revoked) {
    // The types of a certificate's alternative names.
    private static final int DNS_NAME = 2;
    private static final int URI_NAME = 6;
    private static final int IP_ADDRESS = 7;
    private static final String NAME_CONSTRAINTS = "2.5.29.30";
    /** The extended key usages serverAuth and any. */
    private static final List<String> SERVING = List.of("1.3.6.1.5.5.7.3.1", "2.5.29.37.0");
    private static final Pattern NODE_ROLE = Pattern.compile("(?i:keelstate)://node/?#?");
    private static final Pattern CLIENT_ROLE =
            Pattern.compile("(?i:keelstate)://((admin|monitor|console)/?|(read|write)/[^?#]+)#?");

    /** Returns when the first certificate between the peer and its authority expires. */
    Instant verify(List<X509Certificate> chain, String host) throws CertificateException {
        X509Certificate leaf = chain.get(0);
        Instant expires = Instant.MAX;
        for (X509Certificate link : path(chain)) {
            List<String> usages = link.getExtendedKeyUsage();
            if (usages != null && Collections.disjoint(usages, SERVING)) {
                throw new CertificateException("it lacks the extended key usage serverAuth; use keelctl certs node");
            }
            expires = Collections.min(List.of(expires, link.getNotAfter().toInstant()));
        }
        checkNotRevoked(leaf);
        List<String> roles = names(leaf, URI_NAME);
        if (commonName(leaf).isEmpty() || roles.stream().noneMatch(NODE_ROLE.asMatchPredicate())
                || roles.stream().anyMatch(CLIENT_ROLE.asMatchPredicate())) {
            throw new CertificateException("a node needs a name and the node role alone; use keelctl certs node");
        }
        if (!namesHost(leaf, host)) {
            throw new CertificateException("it does not name " + host
                    + "; use a host that it names, or add this one with keelctl certs node --hosts");
        }
        return expires;
    }

    void checkNotRevoked(X509Certificate leaf) throws CertificateException {
        revoked.check(commonName(leaf), leaf.getSerialNumber());
    }

    /** The JDK's own trust manager would accept an authority that has expired, and signatures with SHA-1. */
    private List<X509Certificate> path(List<X509Certificate> chain) throws CertificateException {
        Instant now = Instant.now();
        Set<TrustAnchor> anchors = authorities.stream().filter(authority -> validAt(authority, now))
                .map(authority -> new TrustAnchor(authority, null)).collect(Collectors.toSet());
        if (anchors.isEmpty() || !validAt(chain.get(0), now)) {
            throw new CertificateException((anchors.isEmpty() ? "ca.crt" : "it")
                    + " has expired or is not valid yet; check the clocks, or renew it with keelctl certs or your CA");
        }
        X509CertSelector leaf = new X509CertSelector();
        leaf.setCertificate(chain.get(0));
        PKIXCertPathBuilderResult built;
        try {
            PKIXBuilderParameters rules = new PKIXBuilderParameters(anchors, leaf);
            rules.setRevocationEnabled(false);
            rules.addCertStore(CertStore.getInstance("Collection", new CollectionCertStoreParameters(chain)));
            built = (PKIXCertPathBuilderResult) CertPathBuilder.getInstance("PKIX").build(rules);
        } catch (GeneralSecurityException e) {
            throw new CertificateException("no valid CA in ca.crt has signed it; use the cluster's ca.crt", e);
        }
        List<X509Certificate> path = new ArrayList<>();
        built.getCertPath().getCertificates().forEach(link -> path.add((X509Certificate) link));
        if (path.stream().anyMatch(link -> link.getSigAlgName().startsWith("SHA1"))) {
            throw new CertificateException("it is signed with SHA-1; issue a new one");
        }
        X509Certificate authority = built.getTrustAnchor().getTrustedCert();
        checkNameConstraints(authority, chain.get(0));
        path.add(authority);
        return path;
    }

    /** The JDK applies those of intermediate CAs only. */
    private static void checkNameConstraints(X509Certificate authority, X509Certificate leaf)
            throws CertificateException {
        if (authority.getExtensionValue(NAME_CONSTRAINTS) == null) {
            return;
        }
        X509CertSelector permitting = new X509CertSelector();
        try {
            for (int type : List.of(DNS_NAME, URI_NAME, IP_ADDRESS)) {
                for (String name : names(leaf, type)) {
                    permitting.addPathToName(type, name.replaceAll("[*_]", "0-0")); // the JDK parses neither
                }
            }
        } catch (IOException e) {
            throw new CertificateException("one of its names cannot be read; issue a new one", e);
        }
        if (!permitting.match(authority)) {
            throw new CertificateException("it breaks the name constraints in ca.crt; issue one with permitted names");
        }
    }

    private static boolean validAt(X509Certificate link, Instant now) {
        return !now.isBefore(link.getNotBefore().toInstant()) && !now.isAfter(link.getNotAfter().toInstant());
    }

    /** The JDK would refuse a '_', and take the common name for a host. */
    private static boolean namesHost(X509Certificate leaf, String host) throws CertificateException {
        InetAddress ip = NetUtil.createInetAddressFromIpAddressString(host);
        if (ip != null) {
            return names(leaf, IP_ADDRESS).stream().map(NetUtil::createInetAddressFromIpAddressString)
                    .anyMatch(ip::equals);
        }
        String name = host.replaceFirst("\\.$", "");
        String wildcard = name.replaceFirst("^[^.]+(?=\\.)", "*");
        return names(leaf, DNS_NAME).stream()
                .anyMatch(dns -> dns.equalsIgnoreCase(name) || dns.equalsIgnoreCase(wildcard));
    }

    private static List<String> names(X509Certificate leaf, int type) throws CertificateException {
        return Objects.requireNonNullElse(leaf.getSubjectAlternativeNames(), List.<List<?>>of()).stream()
                .filter(name -> name.get(0).equals(type)).map(name -> String.valueOf(name.get(1))).toList();
    }

    /** Of several, the last counts. */
    private static String commonName(X509Certificate leaf) throws CertificateException {
        try {
            String name = "";
            for (Rdn part : new LdapName(leaf.getSubjectX500Principal().getName()).getRdns()) {
                Attribute common = part.toAttributes().get("CN");
                name = common == null ? name : String.valueOf(common.get(common.size() - 1));
            }
            return name;
        } catch (NamingException e) {
            throw new CertificateException("its subject cannot be read; issue a new one", e);
        }
    }
}
