package io.keelstate.flink.internal.state;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import java.util.Collections;
import java.util.Iterator;
import java.util.NoSuchElementException;
import java.util.Spliterator;
import java.util.Spliterators;
import java.util.function.Function;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;
import javax.annotation.Nullable;

/** Walks rows page by page. The state may change meanwhile; a page shows it as it was when the page was read. */
public final class RowIterator implements Iterator<Row> {
    public static final int PAGE_ROWS = 128;

    private final Function<byte[], Page> pages;
    private Iterator<Row> page = Collections.emptyIterator();
    @Nullable
    private byte[] next;

    public RowIterator(byte[] from, Function<byte[], Page> pages) {
        this.pages = pages;
        next = from;
    }

    @Override
    public boolean hasNext() {
        while (!page.hasNext() && next != null) {
            Page read = pages.apply(next);
            page = read.rows().iterator();
            next = read.next();
        }
        return page.hasNext();
    }

    @Override
    public Row next() {
        if (!hasNext()) {
            throw new NoSuchElementException();
        }
        return page.next();
    }

    public Stream<Row> stream() {
        return StreamSupport.stream(Spliterators.spliteratorUnknownSize(this, Spliterator.ORDERED), false);
    }
}
