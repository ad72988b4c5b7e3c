package main

import (
	"os"

	sdkmetric "go.opentelemetry.io/otel/sdk/metric"

	keel "github.com/keelstate/keelstate/client"
)

// A build in an older checkout leaves this file out.
func init() {
	if os.Args[3] == "true" {
		provider := sdkmetric.NewMeterProvider(sdkmetric.WithReader(sdkmetric.NewManualReader()))
		options = append(options, keel.WithMeterProvider(provider))
	}
}
