apiVersion: v2
name: tokligence-gateway
description: An LLM gateway with cluster-wide rate limits and budgets
type: application
version: 0.3.0
appVersion: "0.3.0"
# Required for StatefulSet ordinals that start at 1.
kubeVersion: ">=1.27.0-0"
