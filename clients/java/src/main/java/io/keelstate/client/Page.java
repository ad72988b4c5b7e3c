package io.keelstate.client;

import java.util.List;
import javax.annotation.Nullable;

/** Rows in the byte order of their keys. {@code next} continues the range and is null at its end; a page before the end may be empty. */
public record Page(List<Row> rows, @Nullable byte[] next) {
}
