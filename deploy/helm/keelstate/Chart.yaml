apiVersion: v2
name: keelstate
description: A fault-tolerant shared state cluster
version: "1.0.0"
appVersion: "1.0.0"
kubeVersion: ">=1.25.0-0"
