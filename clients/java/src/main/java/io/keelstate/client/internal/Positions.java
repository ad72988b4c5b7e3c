package io.keelstate.client.internal;

import io.keelstate.client.internal.Router.Route;
import java.util.Comparator;
import java.util.HashMap;
import java.util.Map;
import javax.annotation.Nullable;
import keelstate.v1.Common.Token;

/**
 * The newest token that each shard has given this client. A replica that has reached it, and the epoch of the client's shard map,
 * has every write that was acknowledged to the client, also those from before a split or merge.
 */
final class Positions {
    private static final Comparator<Token> AGE = Comparator.comparingLong(Token::getIncarnation).thenComparingLong(Token::getSequence);

    private final Map<Long, Token> newest = new HashMap<>();

    void saw(Token token) {
        newest.merge(token.getShard(), token, (known, seen) -> AGE.compare(known, seen) > 0 ? known : seen);
    }

    /** Gives null if the shard has given none in the route's incarnation. */
    @Nullable
    Token of(Route route) {
        Token token = newest.get(route.shard().id());
        return token != null && token.getIncarnation() == route.incarnation() ? token : null;
    }
}
