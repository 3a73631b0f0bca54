# The cache of accounts.py. It removes each key that is written to the table "user_removals".
apiVersion: v1
kind: Secret
metadata:
  name: accounts-login
type: kubernetes.io/basic-auth
stringData:
  username: accounts_cache
  password: change-me
---
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: accounts
spec:
  replicas: 1 # enough to try it
  resources:
    limits: { memory: 128Mi }
  groups:
    - { name: users, loader: Caller, nearCache: Leased, ttlSeconds: 3600 }
  databases:
    - { name: accounts, address: "postgres.accounts.svc:5432", secretName: accounts-login }
  changeFeeds:
    - database: accounts
      publication: groupcache
      tables:
        - { name: user_removals, groups: [users], key: "{key}" }
