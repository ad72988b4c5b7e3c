package io.keelstate.client;

import java.util.Locale;

/** Every failure of the client. The message has the cause, the remedy and the address that was tried. */
public final class KeelException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    private final String reason;
    private final String field;
    private final Outcome outcome;

    /** Builds the message from all four arguments. {@code field} may be empty. */
    public KeelException(String reason, String field, Outcome outcome, String text) {
        super(reason + ": " + (field.isEmpty() || text.startsWith(field) ? "" : field + ": ") + text
                + " [outcome: " + outcome.name().toLowerCase(Locale.ROOT).replace('_', ' ') + "]");
        this.reason = reason;
        this.field = field;
        this.outcome = outcome;
    }

    /** The stable name of the cause, as in docs/errors.md. */
    public String reason() {
        return reason;
    }

    /** The part of the request at fault, or the empty string. */
    public String field() {
        return field;
    }

    /** Only a write that was not applied is always safe to repeat. */
    public Outcome outcome() {
        return outcome;
    }
}
