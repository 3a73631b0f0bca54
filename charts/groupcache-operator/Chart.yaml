apiVersion: v2
name: groupcache-operator
description: Kubernetes operator for groupcache, a distributed read-through cache with request coalescing.
type: application
version: 0.8.0
appVersion: "0.8.0"
kubeVersion: ">=1.30.0-0"
keywords: [cache, groupcache, operator]
annotations:
  artifacthub.io/category: database
  artifacthub.io/license: Apache-2.0
  artifacthub.io/operator: "true"
  artifacthub.io/operatorCapabilities: Seamless Upgrades
  artifacthub.io/crds: |
    - kind: CacheCluster
      version: v1alpha1
      name: cacheclusters.groupcache.dev
      displayName: CacheCluster
      description: A cluster of cache nodes, with its groups and loaders
  artifacthub.io/crdsExamples: |
    - apiVersion: groupcache.dev/v1alpha1
      kind: CacheCluster
      metadata:
        name: minimal
      spec:
        resources:
          limits: { memory: 128Mi }
        groups:
          - name: users
        loaders:
          - name: users
            http:
              url: http://users/users/{key}
