package record

import (
	"cmp"
	"fmt"
	"strings"
)

// The limits of AWS IoT Core on a topic. Azure Event Grid allows more levels, but no more bytes.
const (
	cloudTopicLevels = 8
	cloudTopicBytes  = 256
)

// CheckCloudLimits returns an error if a resend topic, which is the deepest and longest kind, can exceed the limits of
// the cloud brokers. An empty tenant stands for DefaultTenant. The run, and an empty fold or node, count as the longest
// name.
func (t Topics) CheckCloudLimits(tenant, fold, node string) error {
	longest := strings.Repeat("x", 64)
	topic := t.Base() + strings.Join([]string{
		cmp.Or(tenant, DefaultTenant), "resend", cmp.Or(fold, longest), "15", cmp.Or(node, longest), longest,
	}, "/")

	if levels := strings.Count(topic, "/") + 1; levels > cloudTopicLevels {
		return fmt.Errorf("with the topic root %.80q, resend topics have %d levels, but AWS IoT Core allows %d",
			t.Root, levels, cloudTopicLevels)
	}
	if len(topic) > cloudTopicBytes {
		return fmt.Errorf(
			"with long names, resend topics have up to %d bytes, but AWS IoT Core and Azure Event Grid allow %d",
			len(topic), cloudTopicBytes)
	}
	return nil
}
