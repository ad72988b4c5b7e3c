package io.keelstate.flink.internal.async;

import java.util.List;
import java.util.Set;
import org.apache.flink.api.common.functions.Function;
import org.apache.flink.runtime.state.StateBackend.KeyedStateBackendParameters;
import org.apache.flink.streaming.api.graph.StreamConfig;
import org.apache.flink.streaming.api.operators.StreamOperator;

/**
 * Decides whether an operator may get an answer after the call has returned. The job's own code may, as State V2 says.
 * Several of Flink's operators and SQL functions are right only if answers come at once, so Flink's code may only if it
 * is listed here.
 *
 * <p>Flink tells a backend the simple name of the operator, and nothing about its function. The stack has both while
 * they create their states.
 */
final class LateAnswers {
    /** They hold no data of a record. */
    private static final Set<String> BASES = Set.of("AbstractStreamOperator", "AbstractAsyncKeyOrderedStreamOperator",
            "AbstractAsyncStateStreamOperator", "AbstractAsyncStateUdfStreamOperator");
    /** LateOperatorsTest and SqlResultsTest compare each of them with RocksDB while reads miss. */
    private static final Set<String> TESTED = Set.of("AsyncKeyedProcessOperator", "AsyncKeyedCoProcessOperator",
            "AsyncStreamFlatMap", "StreamGroupedReduceAsyncStateOperator", "AsyncIntervalJoinOperator",
            "AsyncStateGroupAggFunction", "AsyncStateDeduplicateFunctionBase", "AsyncStateRowTimeDeduplicateFunction",
            "AsyncStateStreamingJoinOperator");

    private boolean forbidden;
    private boolean operatorSeen;

    /** With object reuse, an operator that is chained behind another gets records that change after it returns. */
    LateAnswers(KeyedStateBackendParameters<?> task) {
        if (task.getEnv().getExecutionConfig().isObjectReuseEnabled()) {
            StreamConfig head = new StreamConfig(task.getEnv().getTaskConfiguration());
            forbidden = !head.isChainStart() || !task.getOperatorIdentifier().contains(head.getOperatorID().toString());
        }
    }

    /** Call it while the operator creates a state. */
    boolean suitCallers() {
        List<Class<?>> callers = StackWalker.getInstance(StackWalker.Option.RETAIN_CLASS_REFERENCE)
                .walk(frames -> frames.<Class<?>>map(StackWalker.StackFrame::getDeclaringClass).toList());
        for (Class<?> caller : callers) {
            boolean operator = StreamOperator.class.isAssignableFrom(caller);
            operatorSeen |= operator;
            if ((operator || Function.class.isAssignableFrom(caller))
                    && caller.getName().startsWith("org.apache.flink.")) {
                forbidden |= !BASES.contains(caller.getSimpleName()) && !TESTED.contains(caller.getSimpleName());
            }
        }
        return operatorSeen && !forbidden;
    }
}
