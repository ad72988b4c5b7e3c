package io.keelstate.client.internal;

import com.google.protobuf.Any;
import com.google.protobuf.InvalidProtocolBufferException;
import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.protobuf.StatusProto;
import io.keelstate.client.KeelException;
import io.keelstate.client.Outcome;
import java.security.cert.CertificateException;
import keelstate.v1.Common.ErrorDetail;

/** Why an attempt failed. The reasons are those of docs/errors.md. */
record Failure(String reason, Outcome outcome, boolean retryable, String field, String text, String leaderHint, long retryAfter) {
    static final Failure CLOSED = of("closed", "the client is closed; build a new one");

    static Failure of(String reason, String text) {
        return new Failure(reason, Outcome.NOT_APPLIED, false, "", text, "", 0);
    }

    static Failure transientOne(String reason, Outcome outcome, String text) {
        return new Failure(reason, outcome, true, "", text, "", 0);
    }

    static Failure silent(String address) {
        return transientOne("deadline", Outcome.UNKNOWN, "no answer from " + address);
    }

    /** The end of a call's time; {@code why} is what kept it waiting, or null. */
    static Failure expired(Failure why) {
        if (why != null && (why.is("quota_exceeded") || why.isRate())) {
            return of("deadline", "a quota held the write back until the timeout passed: " + why.reason + ": "
                    + why.text);
        }
        return of("deadline", "the timeout passed; check the cluster with keelctl cluster status, or raise the timeout"
                + (why == null ? "" : "; last failure: " + why.reason + ": " + why.text));
    }

    static Failure of(ErrorDetail detail, String address) {
        Outcome outcome = switch (detail.getOutcome()) {
            case OUTCOME_NOT_APPLIED -> Outcome.NOT_APPLIED;
            case OUTCOME_APPLIED -> Outcome.APPLIED;
            default -> Outcome.UNKNOWN;
        };
        String hint = detail.getHint().isEmpty() ? remedy(detail.getReason()) : detail.getHint();
        String text = detail.getMessage() + (detail.getMessage().contains(hint) ? "" : "; " + hint) + " (at " + address + ")";
        return new Failure(detail.getReason(), outcome, detail.getRetryable(), detail.getField(), text, detail.getLeaderHint(),
                detail.getRetryAfterMs());
    }

    static Failure of(Status status, Metadata trailers, String address) {
        ErrorDetail detail = detailOf(status, trailers);
        if (detail != null) {
            return of(detail, address);
        }
        String distrust = distrust(status.getCause());
        if (distrust != null) {
            return of("unauthenticated", distrust + " (at " + address + ")");
        }
        String text = address + ": " + (status.getDescription() == null ? status.getCode() : status.getDescription())
                + (status.getCause() == null ? "" : ": " + status.getCause());
        return switch (status.getCode()) {
            case DEADLINE_EXCEEDED -> silent(address);
            case UNIMPLEMENTED -> of("unsupported", text + "; check that this is the gRPC address of a Keelstate node");
            case PERMISSION_DENIED -> of("permission_denied", text);
            case UNAUTHENTICATED -> of("unauthenticated", text);
            case RESOURCE_EXHAUSTED -> of("too_large", text).with(Outcome.UNKNOWN);
            // grpc-java reports a broken connection under several codes.
            default -> transientOne("unavailable", Outcome.UNKNOWN, text
                    + "; check that the node runs, and that this is its gRPC address and not its HTTP or Raft address");
        };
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
    Failure orBetter(Failure known) {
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

    private static String remedy(String reason) {
        return switch (reason) {
            case "too_large" -> "a key has at most 32 KiB, a value 4 MiB, a mutation 100000 items, and an atomic batch 8 MiB";
            case "identity_mismatch" -> "another cluster answers at this address; correct the endpoints or build a new client";
            case "session_ended" -> "its branches are closed; later writes get a new session";
            default -> "";
        };
    }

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
    private static String distrust(Throwable failure) {
        for (Throwable t = failure; t != null; t = t.getCause()) {
            String message = String.valueOf(t.getMessage());
            if (t instanceof CertificateException) {
                return "the node's certificate is not trusted: " + message
                        + "; use the cluster's ca.crt, and a host that the node's certificate names";
            }
            if (message.contains("not an SSL/TLS record") || message.contains("WRONG_VERSION_NUMBER")) {
                return "the node does not use TLS; use certificates on both sides or on neither";
            }
        }
        return null;
    }
}
