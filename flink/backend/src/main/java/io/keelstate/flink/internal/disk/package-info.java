/**
 * The disk tier: a disposable copy of the task's rows on the TaskManager's disk, between the cache and the cluster.
 * The cluster has every row, so a disk that is full or damaged costs only speed.
 *
 * <p>Reads run on the caller's thread. Everything that changes the copy runs on one thread of the tier, in the order of
 * the write-backs. Invariants:
 *
 * <ol>
 *   <li>Below a key group's cursor, the disk has exactly the rows that the completed write-backs leave, apart from keys
 *       that an incomplete one changes. From the cursor on it has nothing.
 *   <li>A page is stored with every write-back on top that the cluster had not acknowledged when the page was asked
 *       for. So a late page undoes no write, and the disk needs no markers of deletions.
 *   <li>A write-back completes when the cluster has it, the disk has it or is given up, and no page needs its rows.
 *       So the cache accounts for their memory, and answers for their keys until then.
 *   <li>No directory is used twice: it has writes from after the checkpoint that a successor starts from.
 * </ol>
 */
package io.keelstate.flink.internal.disk;
