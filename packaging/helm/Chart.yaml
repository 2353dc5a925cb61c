apiVersion: v2
name: highwater
description: Highwater brokers with the schema registry, the REST proxy and the console; Connect; and SQL
version: 0.2.0
appVersion: 0.2.0
# For the label with a pod's index.
kubeVersion: ">=1.28.0-0"
