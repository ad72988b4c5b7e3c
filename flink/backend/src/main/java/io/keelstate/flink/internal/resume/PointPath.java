package io.keelstate.flink.internal.resume;

import io.keelstate.flink.internal.cluster.MarkFileSystem;
import java.io.IOException;
import java.net.URLDecoder;
import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** What {@code flink run -s} gets to resume from a point. See docs/formats/resume-point.md. */
record PointPath(String keyspace, String application, String jobId, String id) {
    private static final String ROOT = MarkFileSystem.SCHEME + ":/resume/";
    private static final String NAME = "((?:[\\w.-]|%\\p{XDigit}{2}){1,255})";
    /** Tools that normalize a path may add slashes. */
    private static final Pattern FORM = Pattern.compile(
            MarkFileSystem.SCHEME + ":/+resume/" + NAME + "/" + NAME + "/([0-9a-f]{32})/([0-9a-f]{32})/?");

    /** Whether a pointer is meant for this class, even if it is malformed. */
    static boolean isOne(String pointer) {
        return pointer.strip().regionMatches(true, 0, ROOT, 0, MarkFileSystem.SCHEME.length() + 1);
    }

    static PointPath parse(String pointer) throws IOException {
        Matcher parts = FORM.matcher(pointer.strip());
        if (!parts.matches()) {
            throw new IOException("\"" + pointer + "\" is not the path of a resume point, which has the form " + ROOT
                    + "KEYSPACE/APPLICATION/JOB_ID/POINT. Copy one from: keelctl job resume-points");
        }
        return new PointPath(URLDecoder.decode(parts.group(1), StandardCharsets.UTF_8),
                URLDecoder.decode(parts.group(2), StandardCharsets.UTF_8), parts.group(3), parts.group(4));
    }

    private static String escape(String name) {
        return URLEncoder.encode(name, StandardCharsets.UTF_8).replace("+", "%20").replace("*", "%2A");
    }

    @Override
    public String toString() {
        return ROOT + escape(keyspace) + "/" + escape(application) + "/" + jobId + "/" + id;
    }
}
