package io.keelstate.flink.internal.cache;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Queue;
import javax.annotation.Nullable;

/**
 * One access to the state of a key group. It advances in steps and keeps its place, so it finishes with any size of cache,
 * whether a thread waits for its misses or not. It is run once.
 */
public abstract class Op<T> {
    private static final int PAGE_ROWS = 256;

    final int group;
    @Nullable
    T result;

    private Op(int group) {
        this.group = group;
    }

    /** Returns true when the operation is done. */
    abstract boolean advance(CachedRows rows, Group in) throws Miss;

    /** Returns null for an absent key. */
    public static Op<byte[]> get(int group, byte[] key) {
        return new Op<>(group) {
            @Override
            boolean advance(CachedRows rows, Group in) throws Miss {
                result = rows.get(in, key);
                return true;
            }
        };
    }

    /** A null value deletes. */
    public static Op<Void> put(int group, byte[] key, @Nullable byte[] value) {
        return new Op<>(group) {
            @Override
            boolean advance(CachedRows rows, Group in) {
                rows.put(in, key, value);
                return true;
            }
        };
    }

    public static Op<Void> putAll(int group, List<Row> all) {
        return new Op<>(group) {
            private int next;

            @Override
            boolean advance(CachedRows rows, Group in) {
                if (next < all.size()) {
                    rows.put(in, all.get(next).key(), all.get(next++).value());
                }
                return next == all.size();
            }
        };
    }

    /** Puts only if the key still has the expected value. */
    public static Op<Void> swap(int group, byte[] key, @Nullable byte[] expected, @Nullable byte[] value) {
        return new Op<>(group) {
            @Override
            boolean advance(CachedRows rows, Group in) throws Miss {
                if (Arrays.equals(rows.get(in, key), expected)) {
                    rows.put(in, key, value);
                }
                return true;
            }
        };
    }

    /** The first rows of a cell from a key on. The page is empty only at the end. */
    public static Op<Page> pageOfCell(int group, byte[] from, byte[] end, int maxRows) {
        return page(group, from, end, true, maxRows);
    }

    /**
     * Exactly so many rows of a cell, unless it ends earlier. The next page starts right behind the last row, so what
     * an iteration sees of changes does not depend on what is cached.
     */
    public static Op<Page> fullPageOfCell(int group, byte[] from, byte[] end, int count) {
        return new Op<>(group) {
            private final List<Row> out = new ArrayList<>();
            @Nullable
            private byte[] next = from;

            @Override
            boolean advance(CachedRows rows, Group in) throws Miss {
                next = rows.scan(in, requireNonNull(next), end, true, count + 1, PAGE_ROWS, out);
                if (out.size() > count) {
                    result = new Page(out.subList(0, count), RowKeys.after(out.get(count - 1).key()));
                } else if (next == null) {
                    result = new Page(out, null);
                }
                return result != null;
            }
        };
    }

    /**
     * Brings rows into the cache with at most two reads. The first is small: the client fills a request by the size of
     * the answers that it allows, so only a few large reads share a round trip.
     */
    static Op<Void> load(Range range) {
        return new Op<>(range.group()) {
            private int reads;

            @Override
            boolean advance(CachedRows rows, Group in) throws Miss {
                byte[] gap = reads == 2 ? null : rows.firstGap(in, range);
                if (gap != null) {
                    throw new Miss(in, gap, range.end(), ++reads == 1 ? PAGE_ROWS : Math.max(range.rows(), PAGE_ROWS));
                }
                return true;
            }
        };
    }

    /** The first rows of any range. */
    public static Op<Page> page(int group, byte[] from, byte[] end, int maxRows) {
        return page(group, from, end, false, maxRows);
    }

    private static Op<Page> page(int group, byte[] from, byte[] end, boolean oneCell, int maxRows) {
        return new Op<>(group) {
            @Nullable
            private byte[] next = from;

            @Override
            boolean advance(CachedRows rows, Group in) throws Miss {
                List<Row> out = new ArrayList<>();
                next = rows.scan(in, requireNonNull(next), end, oneCell, maxRows, Math.max(maxRows, PAGE_ROWS), out);
                result = new Page(out, next);
                return next == null || !out.isEmpty();
            }
        };
    }

    /** Null stands for no elements. */
    public static Op<Void> append(int group, byte[] cell, @Nullable byte[] elements) {
        return new Op<>(group) {
            @Override
            boolean advance(CachedRows rows, Group in) {
                if (elements != null) {
                    rows.append(in, cell, elements);
                }
                return true;
            }
        };
    }

    /** The delimited elements of a list, or null if it has none. */
    public static Op<byte[]> readList(int group, byte[] cell) {
        return new OverCell<>(group, cell) {
            private final List<byte[]> segments = new ArrayList<>();

            @Override
            void visit(CachedRows rows, Group in, Row row) {
                segments.add(requireNonNull(row.value()));
            }

            @Override
            void finish(CachedRows rows, Group in) {
                result = Lists.join(segments);
            }
        };
    }

    /** Deletes all rows of a map or list. */
    public static Op<Void> clear(int group, byte[] cell) {
        return replaceList(group, cell, null);
    }

    /** The elements take the place of the first segment, which saves a deletion. */
    public static Op<Void> replaceList(int group, byte[] cell, @Nullable byte[] elements) {
        return new OverCell<>(group, cell) {
            @Nullable
            private byte[] unwritten = elements;

            @Override
            void visit(CachedRows rows, Group in, Row row) {
                rows.put(in, row.key(), unwritten);
                unwritten = null;
            }

            @Override
            void finish(CachedRows rows, Group in) {
                if (unwritten != null) {
                    rows.append(in, cell, unwritten);
                }
            }
        };
    }

    /** Moves the elements of the sources, in order, to the end of the target. */
    public static Op<Void> mergeLists(int group, byte[] target, List<byte[]> sources) {
        Queue<Op<Void>> moves = new ArrayDeque<>();
        for (byte[] source : sources) {
            if (!Arrays.equals(source, target)) {
                moves.add(new OverCell<>(group, source) {
                    @Override
                    void visit(CachedRows rows, Group in, Row row) {
                        rows.put(in, row.key(), null);
                        rows.append(in, target, requireNonNull(row.value()));
                    }
                });
            }
        }
        return new Op<>(group) {
            @Override
            boolean advance(CachedRows rows, Group in) throws Miss {
                if (!moves.isEmpty() && moves.element().advance(rows, in)) {
                    moves.remove();
                }
                return moves.isEmpty();
            }
        };
    }

    /** Visits every row of a cell. */
    private abstract static class OverCell<T> extends Op<T> {
        private final byte[] end;
        @Nullable
        private byte[] next;

        OverCell(int group, byte[] cell) {
            super(group);
            next = cell;
            end = RowKeys.prefixEnd(cell);
        }

        abstract void visit(CachedRows rows, Group in, Row row);

        void finish(CachedRows rows, Group in) {}

        @Override
        final boolean advance(CachedRows rows, Group in) throws Miss {
            List<Row> page = new ArrayList<>();
            next = rows.scan(in, requireNonNull(next), end, true, PAGE_ROWS, 16 * PAGE_ROWS, page);
            for (Row row : page) {
                visit(rows, in, row);
            }
            if (next == null) {
                finish(rows, in);
            }
            return next == null;
        }
    }
}
