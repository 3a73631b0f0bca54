# A loader that serves TLS with a certificate from your own certificate authority (CA). Replace caBundle with your CA
# certificate, which is public and needs no Secret. Changes apply to running nodes.
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: accounts
spec:
  resources:
    limits: { memory: 256Mi }
  groups:
    - name: accounts
      maxBytes: 128Mi
      ttlSeconds: 60
  loaders:
    - name: accounts
      grpc:
        target: accounts.shop.svc:9000
      tls:
        # The name in the loader's certificate. Defaults to the host in target.
        serverName: accounts.shop.example
        caBundle: |
          -----BEGIN CERTIFICATE-----
          MIIBmDCCAT2gAwIBAgIUDspPQyEggMjPpr8cRvG5V3yomzQwCgYIKoZIzj0EAwIw
          ITEfMB0GA1UEAwwWYW4gYXV0aG9yaXR5IG9mIG5vYm9keTAeFw0yNjExMzAyMzEy
          MTNaFw0zNjExMjcyMzEyMTNaMCExHzAdBgNVBAMMFmFuIGF1dGhvcml0eSBvZiBu
          b2JvZHkwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAATGdSMVPL/yE92IkdtcVRF3
          eREXAprU19OR6rs55+joafiofOhNpJ4Xl4dnS+ueWJWNmNaHdnz8/5uqJS5FmOgw
          o1MwUTAdBgNVHQ4EFgQUfQcHedkE+61IefE713PmHiVv2T0wHwYDVR0jBBgwFoAU
          fQcHedkE+61IefE713PmHiVv2T0wDwYDVR0TAQH/BAUwAwEB/zAKBggqhkjOPQQD
          AgNJADBGAiEA2bSLjnrzn/vKALU1yzmz1jkIxQfT4aNvzdrRh7qUzBwCIQDKLu2w
          +gx4aN9Q+EgYG2R7hzERrP31CGiq01g87Xps3A==
          -----END CERTIFICATE-----
