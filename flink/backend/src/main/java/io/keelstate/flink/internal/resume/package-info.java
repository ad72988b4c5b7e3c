/**
 * Resume points: copies of completed checkpoints that need nothing but the cluster. See docs/resume-points.md.
 *
 * <p>Invariants:
 * <ul>
 * <li>RP1 A record is stored only after a task has reported exactly its checkpoint as completed, and after its pins.
 * <li>RP2 An older record is deleted only after the new one is stored, and its pins are released after that.
 * <li>RP3 One client makes all these steps and awaits each, so every cluster checkpoint holds a whole point.
 * <li>RP4 A job deletes only points of its own line, cluster and incarnation.
 * <li>RP5 A point that cannot be taken never fails a checkpoint.
 * </ul>
 */
package io.keelstate.flink.internal.resume;
