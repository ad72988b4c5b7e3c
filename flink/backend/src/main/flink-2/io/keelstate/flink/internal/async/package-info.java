/**
 * State V2. Embedded RocksDB runs each call of that API at once, and each callback where it is registered. This
 * package gives the same results, and still lets the cache misses of many records share a round trip.
 *
 * <p>The states are those of the synchronous backend. A record's calls run at once until one misses the cache. That
 * call, and all later calls and callbacks of the record, are queued. They run on the task's thread when the rows have
 * been loaded, in the order that they have on RocksDB. Loading only fills the cache, so no result depends on it.
 *
 * <p>The task's thread owns everything here, unless a comment says otherwise. flink/DESIGN.md lists what the package
 * assumes about Flink.
 */
package io.keelstate.flink.internal.async;
