apiVersion: v2
name: seqsvr
description: Replicated per-key sequence service
home: https://github.com/seqsvr/seqsvr
kubeVersion: ">=1.25.0-0"
# scripts/release sets both versions.
version: 0.0.0
appVersion: 0.0.0
