package io.keelstate.flink.conformance;

import java.util.ArrayList;
import java.util.List;
import javax.annotation.concurrent.GuardedBy;
import org.apache.flink.runtime.taskmanager.Task;
import org.apache.flink.util.ExceptionUtils;
import org.apache.logging.log4j.Level;
import org.apache.logging.log4j.LogManager;
import org.apache.logging.log4j.core.LogEvent;
import org.apache.logging.log4j.core.Logger;
import org.apache.logging.log4j.core.appender.AbstractAppender;
import org.apache.logging.log4j.core.config.Configurator;
import org.apache.logging.log4j.core.config.Property;

/** Hears why tasks have failed. A job reports only its last failure, which may be the one that its test has planned. */
final class TaskFailures extends AbstractAppender {
    static final TaskFailures INSTANCE = new TaskFailures();

    @GuardedBy("this")
    private final List<String> causes = new ArrayList<>();

    private TaskFailures() {
        super("task failures", null, null, true, Property.EMPTY_ARRAY);
        start();
        // A level that is set on the logger itself is lost when the garbage collector frees that.
        Configurator.setLevel(Task.class, Level.WARN);
        Logger logger = (Logger) LogManager.getLogger(Task.class);
        logger.addAppender(this);
        logger.setAdditive(false);
    }

    @Override
    public synchronized void append(LogEvent event) {
        if (event.getThrown() != null) {
            causes.add(ExceptionUtils.findThrowable(event.getThrown(), cause -> cause.getCause() == null)
                    .orElse(event.getThrown()).toString());
        }
    }

    /** The root causes since the last call. */
    synchronized List<String> take() {
        List<String> taken = List.copyOf(causes);
        causes.clear();
        return taken;
    }
}
