package io.keelstate.flink.internal.disk;

import java.util.LinkedHashSet;
import java.util.Set;
import java.util.function.Consumer;
import javax.annotation.concurrent.GuardedBy;
import org.apache.flink.api.common.JobInfo;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Logs each kind of trouble once for a job in this process, however many subtasks and attempts meet it. */
record Warnings(JobInfo job) implements Consumer<Unusable> {
    private static final Logger LOG = LoggerFactory.getLogger(Warnings.class);
    private static final int REMEMBERED = 1000;
    @GuardedBy("GIVEN")
    private static final Set<String> GIVEN = new LinkedHashSet<>();

    @Override
    public void accept(Unusable why) {
        if (why.status != Status.SWITCHED_OFF && isNew(job.getJobId() + " " + why.status)) {
            LOG.warn("Job {} cannot fully use its disk tier. If its state outgrows the cache, it reads from the "
                    + "Keelstate cluster, which is slower. {}", job.getJobName(), why.getMessage());
            LOG.debug("The disk tier's failure:", why);
        }
    }

    /** One of several directories cannot be used. */
    void skipped(Unusable why) {
        if (isNew(job.getJobId() + " " + why.getMessage())) {
            LOG.warn("Job {} leaves out a directory of its disk tier. {}", job.getJobName(), why.getMessage());
        }
    }

    private static boolean isNew(String warning) {
        synchronized (GIVEN) {
            if (GIVEN.size() > REMEMBERED) {
                GIVEN.remove(GIVEN.iterator().next());
            }
            return GIVEN.add(warning);
        }
    }
}
