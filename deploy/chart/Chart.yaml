apiVersion: v2
name: lockstead
description: "Lockstead: locks between programs on different machines, kept by a Raft cluster"
type: application
version: 0.9.0
appVersion: "0.9.0"
# Older versions lack persistentVolumeClaimRetentionPolicy.
kubeVersion: ">=1.27.0-0"
keywords: [lock, leader-election, raft]
annotations:
  licenses: Apache-2.0
