package crashtest

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/keelstate/keelstate/tests/broker"
)

// checkKafkaInPython runs the tests that need a broker, against the installed package with the extra kafka.
func checkKafkaInPython(t *testing.T, c *nodes, b *broker.Broker) {
	if out, err := exec.CommandContext(t.Context(), "../../build/kafka-python.sh").CombinedOutput(); err != nil {
		t.Fatalf("installing the extra: %v\n%s", err, out)
	}
	extra, err := filepath.Abs("../../.deps/kafka-python")
	noError(t, err)
	p := installPython(t)
	p.env = []string{"PYTHONPATH=" + p.installed + ":" + extra, "KAFKA_BROKER=" + b.Address,
		"KAFKA_CERTIFICATE=" + string(b.Certificate),
		"KAFKA_SASL_BROKER=" + b.SASLAddress, "KAFKA_USER=" + broker.User, "KAFKA_PASSWORD=" + broker.Password}
	p.start(t, c, "test_kafka_functions", "test_kafka_topics", "test_kafka_workers")()
}
