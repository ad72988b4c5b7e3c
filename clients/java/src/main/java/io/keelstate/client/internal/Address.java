package io.keelstate.client.internal;

import java.net.URI;
import java.net.URISyntaxException;
import javax.annotation.Nullable;

/** A host and a port. */
public record Address(String host, int port) {
    public static Address parse(String text) {
        Address address = tryParse(Limits.present("endpoints", text));
        if (address == null) {
            throw Limits.invalid("endpoints",
                    "\"" + text + "\" is not host:port; give one such as 127.0.0.1:7401 or [::1]:7401");
        }
        return address;
    }

    /** Returns null for what cannot be dialled. */
    @Nullable
    static Address tryParse(String text) {
        try {
            String standard = withoutUnderscores(text);
            URI uri = new URI("//" + standard);
            int port = uri.getPort();
            if (!standard.equals(uri.getHost() + ":" + port) || port <= 0 || port > 65535) {
                return null;
            }
            return new Address(text.substring(0, uri.getHost().length()).replaceAll("[\\[\\]]", ""), port);
        } catch (URISyntaxException e) {
            return null;
        }
    }

    /** The address in a form that gRPC accepts. It refuses the '_' in names such as Docker Compose gives. */
    String authority() {
        return withoutUnderscores(host.contains(":") ? "[" + host + "]" : host) + ":" + port;
    }

    private static String withoutUnderscores(String text) {
        return text.replace('_', 'x');
    }
}
