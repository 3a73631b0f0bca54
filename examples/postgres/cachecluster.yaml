# A read-through cache for the PostgreSQL table "users". No loader service is needed.
apiVersion: v1
kind: Secret
metadata:
  name: shop-login
type: kubernetes.io/basic-auth
stringData:
  username: cache
  password: change-me
---
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: users
spec:
  resources:
    limits: { memory: 128Mi }
  groups:
    - name: users
      maxBytes: 64Mi
      ttlSeconds: 300
      negativeTtlSeconds: 10
  loaders:
    - name: users
      sql:
        database: shop
        # $1 is the array of requested keys. The "key" column maps each row to its key.
        query: select id as key, name, email from users where id = any($1)
  databases:
    - name: shop
      address: postgres.shop.svc:5432
      secretName: shop-login
  # Inserting, updating or deleting a row invalidates that row's key in the group.
  changeFeeds:
    - database: shop
      publication: groupcache
      tables:
        - name: users
          groups: [users]
          key: "{id}"
