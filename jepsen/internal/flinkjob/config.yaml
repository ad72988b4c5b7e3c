pipeline.name: chaos
pipeline.max-parallelism: 16
state.backend.type: keelstate
# Tasks outlast short outages, and fail in long ones.
state.backend.keelstate.timeout: 15 s
state.backend.keelstate.resume-points.interval: 4 s
metrics.reporter.reads.factory.class: io.keelstate.chaos.Reads

execution.checkpointing.interval: 1 s
execution.checkpointing.min-pause: 500 ms
execution.checkpointing.externalized-checkpoint-retention: RETAIN_ON_CANCELLATION
execution.checkpointing.tolerable-failed-checkpoints: 1000000
restart-strategy.type: fixed-delay
restart-strategy.fixed-delay.attempts: 1000000
restart-strategy.fixed-delay.delay: 500 ms

rest.address: 127.0.0.1
rest.bind-address: 127.0.0.1
rest.bind-port: 0
jobmanager.rpc.address: 127.0.0.1
jobmanager.bind-host: 127.0.0.1
taskmanager.host: 127.0.0.1
taskmanager.bind-host: 127.0.0.1
web.submit.enable: false

# A busy machine must not look like a lost TaskManager.
heartbeat.timeout: 10 min
pekko.ask.timeout: 10 min

# With so little managed memory, the disk tier writes files.
taskmanager.memory.managed.size: 12 mb
taskmanager.memory.network.min: 8 mb
taskmanager.memory.network.max: 8 mb
