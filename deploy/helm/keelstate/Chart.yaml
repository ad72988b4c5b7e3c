apiVersion: v2
name: keelstate
description: A fault-tolerant shared state cluster
version: 0.2.0
kubeVersion: ">=1.25.0-0"
