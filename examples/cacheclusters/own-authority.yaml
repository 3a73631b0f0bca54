# Issues the cluster port certificates from your own certificate authority (CA). Provide it as a Secret with tls.crt and
# tls.key in the same namespace:
#   kubectl create secret tls payments-authority --cert=authority.pem --key=authority.key
# or use a cert-manager Certificate with isCA: true. For CA rotation, see docs/operations/certificates.md.
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: payments
spec:
  tls:
    peer:
      mode: CaSecret
      secretName: payments-authority
  resources:
    limits: { memory: 256Mi }
  groups:
    - name: payments
      maxBytes: 128Mi
      ttlSeconds: 60
  loaders:
    - name: payments
      grpc:
        target: payments-loader.shop.svc:9000
