apiVersion: v2
name: skein
description: A replicated key-value store with etcd's API
type: application
version: 0.1.0
appVersion: 0.1.0
