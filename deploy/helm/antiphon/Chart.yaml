apiVersion: v2
name: antiphon
description: One site of Antiphon, an open-source, multi-region contact center server
type: application
version: 0.4.0
appVersion: "0.4.0"
# The chart uses the pod index label and the `sleep` lifecycle action.
kubeVersion: ">=1.30.0-0"
keywords: [contact-center, chat, raft]
annotations:
  artifacthub.io/license: Apache-2.0
