# A loader that requires authentication. Nodes present a bearer token, headers and a client certificate; omit any you
# do not need. Credentials are read from Secrets and reloaded without a restart.
apiVersion: v1
kind: Secret
metadata:
  name: billing-access
stringData:
  token: change-me
  api-key: change-me-too
---
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: billing
spec:
  resources:
    limits: { memory: 256Mi }
  groups:
    - name: invoices
      maxBytes: 128Mi
      ttlSeconds: 60
  loaders:
    - name: invoices
      http:
        url: https://billing.example/invoices/{key}
      credentials:
        # Authorization: Bearer change-me
        bearerToken: { secretName: billing-access, key: token }
        headers:
          - name: X-Api-Key
            valueFrom: { secretName: billing-access, key: api-key }
          # A literal value, for headers that are not secret.
          - name: X-Team
            value: shop
        # A Secret with tls.crt and tls.key, such as one created by a cert-manager Certificate:
        #   kubectl create secret tls billing-certificate --cert=client.pem --key=client.key
        clientCertificate: { secretName: billing-certificate }
