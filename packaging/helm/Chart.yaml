apiVersion: v2
name: highwater
description: Highwater brokers with the schema registry, the REST proxy and the console; Connect; and SQL
version: 0.1.6
appVersion: 0.1.6
# For the label with a pod's index.
kubeVersion: ">=1.28.0-0"
