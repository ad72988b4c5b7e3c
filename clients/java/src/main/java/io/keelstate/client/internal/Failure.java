package io.keelstate.client.internal;

import com.google.protobuf.Any;
import com.google.protobuf.InvalidProtocolBufferException;
import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.netty.shaded.io.netty.handler.proxy.ProxyConnectException;
import io.grpc.protobuf.StatusProto;
import io.keelstate.client.KeelException;
import io.keelstate.client.Outcome;
import java.security.cert.CertificateException;
import java.util.Map;
import java.util.Objects;
import java.util.stream.Collectors;
import javax.annotation.Nullable;
import keelstate.v1.Common.ErrorDetail;

/** Why an attempt failed. The reasons are those of docs/errors.md. */
record Failure(String reason, Outcome outcome, boolean retryable, String field, String text, String leaderHint, long retryAfter) {
    private static final String CHECK_ADDRESS =
            "; check that the node runs, and that this is its gRPC address and not its HTTP or Raft address";
    private static final String NO_NODE = "; check that this is the gRPC address of a Keelstate node";
    static final Failure CLOSED = of("closed", "the client is closed; build a new one");

    static Failure of(String reason, String text) {
        return new Failure(reason, Outcome.NOT_APPLIED, false, "", text, "", 0);
    }

    static Failure transientOne(String reason, Outcome outcome, String text) {
        return new Failure(reason, outcome, true, "", text, "", 0);
    }

    static Failure silent(Way way) {
        return transientOne("deadline", Outcome.UNKNOWN, "no answer from " + way);
    }

    static Failure unavailable(Way way, String why) {
        return transientOne("unavailable", Outcome.UNKNOWN, way + ": " + printable(why));
    }

    /** Names each way, and why it failed. */
    static String list(Map<Way, Failure> failures) {
        return failures.entrySet().stream().map(entry -> entry.getValue().at(entry.getKey()))
                .collect(Collectors.joining("; "));
    }

    /** Keeps what a peer has sent from acting on a terminal or a log. */
    static String printable(String text) {
        return text.replaceAll("[\\p{Cc}\\p{Cf}]", "?");
    }

    /** The end of a call's time; {@code why} is what kept it waiting, or null. */
    static Failure expired(@Nullable Failure why) {
        if (why != null && (why.is("quota_exceeded") || why.isRate())) {
            return of("deadline", "a quota held the write back until the timeout passed: " + why.reason + ": "
                    + why.text);
        }
        return of("deadline", "the timeout passed; check the cluster with keelctl cluster status, or raise the timeout"
                + (why == null ? "" : "; last failure: " + why.reason + ": " + why.text));
    }

    static Failure of(ErrorDetail detail, Way way) {
        Outcome outcome = switch (detail.getOutcome()) {
            case OUTCOME_NOT_APPLIED -> Outcome.NOT_APPLIED;
            case OUTCOME_APPLIED -> Outcome.APPLIED;
            default -> Outcome.UNKNOWN;
        };
        String hint = detail.getHint().isEmpty() ? remedy(detail.getReason()) : detail.getHint();
        String text = detail.getMessage() + (detail.getMessage().contains(hint) ? "" : "; " + hint)
                + " (at " + way + ")";
        if (detail.getReason().equals("unauthenticated")) {
            text = text.replace("--certs-dir", "the client's TLS directory (Builder.tls)");
        }
        return new Failure(detail.getReason(), outcome, detail.getRetryable(), detail.getField(), text, detail.getLeaderHint(),
                detail.getRetryAfterMs());
    }

    static Failure of(Status status, Metadata trailers, Way way) {
        ErrorDetail detail = detailOf(status, trailers);
        if (detail != null) {
            return of(detail, way);
        }
        String distrust = distrust(status.getCause());
        if (distrust != null) {
            return of("unauthenticated", distrust + " (at " + way + ")");
        }
        String text = way + ": " + printable(describe(status));
        return switch (status.getCode()) {
            case DEADLINE_EXCEEDED -> silent(way);
            case UNIMPLEMENTED -> of("unsupported", text + NO_NODE);
            case PERMISSION_DENIED -> of("permission_denied", text);
            case UNAUTHENTICATED -> of("unauthenticated", text);
            case RESOURCE_EXHAUSTED -> of("too_large", text).with(Outcome.UNKNOWN);
            // grpc-java reports a broken connection under several codes.
            default -> transientOne("unavailable", Outcome.UNKNOWN, text + CHECK_ADDRESS);
        };
    }

    /** The text as an item of a {@link #list}. */
    String at(Way way) {
        String why = text.replace(CHECK_ADDRESS, "").replace(" (at " + way + ")", "").replace(" from " + way, "");
        return why.startsWith(way + ": ") ? why : way + ": " + why;
    }

    /** This failure, with a text that speaks of all. */
    Failure among(Map<Way, Failure> all) {
        String listed = list(all) + (text.endsWith(CHECK_ADDRESS) ? CHECK_ADDRESS : "");
        return new Failure(reason, outcome, retryable, field, listed, leaderHint, retryAfter);
    }

    /** Some other gRPC or HTTP service has answered. */
    boolean isStranger() {
        return is("unsupported") && text.endsWith(NO_NODE);
    }

    /** The way may be at fault. */
    boolean unreached() {
        return is("unavailable") || is("deadline");
    }

    boolean is(String other) {
        return reason.equals(other);
    }

    /** A quota's rate has refused the write. */
    boolean isRate() {
        return is("overloaded") && field.equals("quota");
    }

    /** The node refused the call unread, and another node may accept it. */
    boolean turnedAway() {
        return is("identity_mismatch") || is("unauthenticated");
    }

    /** A change of the shard map causes such refusals. */
    boolean unsettled() {
        return is("stale_epoch") || is("wrong_range") || is("no_such_shard") || is("not_ready");
    }

    /** Another attempt may succeed, if repeating the call is harmless. */
    boolean repeatable() {
        return retryable || is("unavailable") || is("outcome_unknown") || is("deadline");
    }

    /** Picks the failure that best explains a wait. A redirect or a timeout must not hide an unreachable leader. */
    Failure orBetter(@Nullable Failure known) {
        return known != null && known.rank() > rank() ? known : this;
    }

    Failure with(Outcome other) {
        return new Failure(reason, other, retryable, field, text, leaderHint, retryAfter);
    }

    Failure adding(String more) {
        return new Failure(reason, outcome, retryable, field, text + "; " + more, leaderHint, retryAfter);
    }

    KeelException exception() {
        return new KeelException(reason, field, outcome, text);
    }

    private int rank() {
        return is("not_leader") || is("session_order") ? 0 : is("deadline") ? 1 : 2;
    }

    private static String describe(Status status) {
        Throwable cause = status.getCause();
        if (cause instanceof ProxyConnectException) {
            String[] parts = String.valueOf(cause.getMessage()).split(", status: (?=[45])", 2);
            return parts.length == 2 ? "the endpoint answered " + parts[1]
                    : "the endpoint does not relay; check that it is a running node of Keelstate 1.0.0 or later, "
                            + "below its --max-connections";
        }
        return (status.getDescription() == null ? status.getCode() : status.getDescription())
                + (cause == null ? "" : ": " + Objects.requireNonNullElse(cause.getMessage(), cause));
    }

    private static String remedy(String reason) {
        return switch (reason) {
            case "too_large" -> "a key has at most 32 KiB, a value 4 MiB, a mutation 100000 items, and an atomic batch 8 MiB";
            case "identity_mismatch" -> "another cluster answers at this address; correct the endpoints or build a new client";
            case "session_ended" -> "its branches are closed; later writes get a new session";
            default -> "";
        };
    }

    @Nullable
    private static ErrorDetail detailOf(Status status, Metadata trailers) {
        try {
            for (Any any : StatusProto.fromStatusAndTrailers(status, trailers).getDetailsList()) {
                if (any.is(ErrorDetail.class)) {
                    return any.unpack(ErrorDetail.class);
                }
            }
            return null;
        } catch (InvalidProtocolBufferException | IllegalArgumentException e) {
            return null; // the status alone has to do
        }
    }

    /** Explains a handshake that cannot succeed; null for any other failure. */
    @Nullable
    private static String distrust(@Nullable Throwable failure) {
        for (Throwable t = failure; t != null; t = t.getCause()) {
            String message = String.valueOf(t.getMessage());
            if (t instanceof CertificateException) {
                return "the node's certificate is not trusted: " + printable(message);
            }
            if (message.contains("not an SSL/TLS record") || message.contains("WRONG_VERSION_NUMBER")) {
                return "the node does not use TLS; use certificates on both sides or on neither";
            }
        }
        return null;
    }
}
