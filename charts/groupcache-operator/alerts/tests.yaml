# Unit tests for the alerting rules. Run with: promtool test rules tests.yaml
rule_files: [rules.yaml]
evaluation_interval: 1m
tests:
  - name: persistent failures fire, transient ones do not
    interval: 1m
    input_series:
      - { series: 'groupcache_operator_unconverged_nodes{namespace="shop", cluster="slow"}', values: "1x60" }
      - { series: 'groupcache_operator_unconverged_nodes{namespace="shop", cluster="rolls"}', values: "0 1 1 1 0 1 1 1 0 1 1 1 0x50" }
      - { series: 'groupcache_operator_guarded_members{namespace="shop", cluster="slow"}', values: "2x60" }
      - { series: 'groupcache_operator_earlier_memberships{namespace="shop", cluster="slow"}', values: "3x60" }
      - { series: 'groupcache_serving_copies{namespace="shop", cluster="c", instance="a"}', values: "0x60" }
      - { series: 'groupcache_draining{namespace="shop", cluster="c", instance="a"}', values: "0x60" }
      - { series: 'groupcache_serving_copies{namespace="shop", cluster="c", instance="leaves"}', values: "0x60" }
      - { series: 'groupcache_draining{namespace="shop", cluster="c", instance="leaves"}', values: "1x60" }
    alert_rule_test:
      - eval_time: 30m
        alertname: GroupcacheRingNotConverged
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: slow }
            exp_annotations:
              summary: 1 nodes of shop/slow have not acknowledged the current membership
              runbook_url: docs/operations/alerts.md#groupcacheringnotconverged
      - eval_time: 9m
        alertname: GroupcacheRingNotConverged
        exp_alerts: []
      - eval_time: 30m
        alertname: GroupcacheMembersMissing
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, cluster: slow }
            exp_annotations:
              summary: 2 members of shop/slow appear to be down but are still in the ring
              runbook_url: docs/operations/alerts.md#groupcachemembersmissing
      - eval_time: 30m
        alertname: GroupcacheRingNotSettled
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: slow }
            exp_annotations:
              summary: 3 previous memberships of shop/slow are still in effect
              runbook_url: docs/operations/alerts.md#groupcacheringnotsettled
      - eval_time: 30m
        alertname: GroupcacheNodeCutOff
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c, instance: a }
            exp_annotations:
              summary: "node a of shop/c has no read lease: every Get bypasses the cache"
              runbook_url: docs/operations/alerts.md#groupcachenodecutoff

  - name: persistent conditions fire, and keep firing after a leader change
    interval: 1m
    input_series:
      - { series: 'groupcache_operator_cluster_condition{instance="op-0", pod="op-0", namespace="shop", cluster="down", type="Available", status="False", reason="NoNodeServes"}', values: "1x14 stale" }
      - { series: 'groupcache_operator_cluster_condition{instance="op-1", pod="op-1", namespace="shop", cluster="down", type="Available", status="False", reason="NoNodeServes"}', values: "_x14 1x60" }
      - { series: 'groupcache_operator_cluster_condition{instance="op-0", namespace="shop", cluster="starts", type="Available", status="False", reason="NoNodeServes"}', values: "1x3 stale" }
      - { series: 'groupcache_operator_cluster_condition{instance="op-0", namespace="shop", cluster="starts", type="Available", status="True", reason="Serving"}', values: "_x3 1x60" }
      - { series: 'groupcache_operator_cluster_condition{instance="op-0", namespace="shop", cluster="asleep", type="Available", status="False", reason="ScaledToZero"}', values: "1x60" }
      - { series: 'groupcache_operator_cluster_condition{instance="op-0", namespace="shop", cluster="down", type="Degraded", status="True", reason="Crashing"}', values: "1x10 stale" }
      - { series: 'groupcache_operator_cluster_condition{instance="op-0", namespace="shop", cluster="down", type="Degraded", status="True", reason="OutOfMemory"}', values: "_x10 1x60" }
      - { series: 'groupcache_operator_cluster_condition{instance="op-0", namespace="shop", cluster="well", type="Degraded", status="False", reason="AsExpected"}', values: "1x60" }
      - { series: 'groupcache_operator_cluster_condition{instance="op-0", namespace="shop", cluster="wrong", type="ConfigurationApplied", status="False", reason="SecretPending"}', values: "1x60" }
      - { series: 'groupcache_operator_cluster_condition{instance="op-0", namespace="shop", cluster="new", type="ConfigurationApplied", status="Unknown", reason="NoNodes"}', values: "1x60" }
      - { series: 'groupcache_operator_cluster_condition{instance="op-0", namespace="shop", cluster="held", type="ConfigurationApplied", status="False", reason="Paused"}', values: "1x60" }
      - { series: 'groupcache_operator_cluster_condition{instance="op-0", namespace="shop", cluster="grows", type="ConfigurationApplied", status="False", reason="MemoryPending"}', values: "1x60" }
      - { series: 'groupcache_operator_cluster_condition{instance="op-0", namespace="shop", cluster="own", type="CertificatesReady", status="False", reason="SecretMissing"}', values: "1x60" }
      - { series: 'groupcache_operator_cluster_condition{instance="op-0", namespace="shop", cluster="turns", type="CertificatesReady", status="True", reason="Rotating"}', values: "1x60" }
      - { series: 'groupcache_operator_cluster_condition{instance="op-0", namespace="shop", cluster="fed", type="ChangesFollowed", status="False", reason="ChangesMissed"}', values: "1x60" }
      - { series: 'groupcache_operator_cluster_condition{instance="op-0", namespace="shop", cluster="risky", type="ChangesFollowed", status="True", reason="SetupIncomplete"}', values: "1x60" }
    alert_rule_test:
      - eval_time: 4m
        alertname: GroupcacheClusterUnavailable
        exp_alerts: []
      - &down
        eval_time: 13m
        alertname: GroupcacheClusterUnavailable
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, cluster: down, type: Available }
            exp_annotations:
              summary: shop/down has no ready nodes
              runbook_url: docs/operations/alerts.md#groupcacheclusterunavailable
      - <<: *down
        eval_time: 16m
      - eval_time: 14m
        alertname: GroupcacheClusterDegraded
        exp_alerts: []
      - eval_time: 16m
        alertname: GroupcacheClusterDegraded
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: down, type: Degraded }
            exp_annotations:
              summary: "shop/down is degraded: check its Degraded condition"
              runbook_url: docs/operations/alerts.md#groupcacheclusterdegraded
      - eval_time: 9m
        alertname: GroupcacheConfigurationNotApplied
        exp_alerts: []
      - eval_time: 11m
        alertname: GroupcacheConfigurationNotApplied
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: wrong, type: ConfigurationApplied }
            exp_annotations:
              summary: "shop/wrong has not applied its configuration: check its ConfigurationApplied condition"
              runbook_url: docs/operations/alerts.md#groupcacheconfigurationnotapplied
      - eval_time: 9m
        alertname: GroupcacheCertificatesNotReady
        exp_alerts: []
      - eval_time: 11m
        alertname: GroupcacheCertificatesNotReady
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: own, type: CertificatesReady }
            exp_annotations:
              summary: "certificates for shop/own are not ready: check its CertificatesReady condition"
              runbook_url: docs/operations/alerts.md#groupcachecertificatesnotready
      - eval_time: 9m
        alertname: GroupcacheChangesMissed
        exp_alerts: []
      - eval_time: 11m
        alertname: GroupcacheChangesMissed
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: fed, type: ChangesFollowed }
            exp_annotations:
              summary: "a change feed of shop/fed is missing database changes: check its ChangesFollowed condition"
              runbook_url: docs/operations/alerts.md#groupcachechangesmissed
      - eval_time: 9m
        alertname: GroupcacheDatabaseSetupIncomplete
        exp_alerts: []
      - eval_time: 11m
        alertname: GroupcacheDatabaseSetupIncomplete
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: risky, type: ChangesFollowed }
            exp_annotations:
              summary: "a change feed database of shop/risky has an unsafe setting: check its ChangesFollowed condition"
              runbook_url: docs/operations/alerts.md#groupcachedatabasesetupincomplete

  - name: a majority in one zone fires, unless the cluster is too small to be spread
    interval: 1m
    input_series:
      - { series: 'groupcache_operator_cluster_condition{instance="op-0", namespace="shop", cluster="skewed", type="VotersSpread", status="False", reason="MajorityInOneZone"}', values: "1x70" }
      - { series: 'groupcache_members{instance="skewed-0", namespace="shop", cluster="skewed", state="active"}', values: "3x70" }
      - { series: 'groupcache_operator_cluster_condition{instance="op-0", namespace="shop", cluster="single", type="VotersSpread", status="False", reason="MajorityOnOneHost"}', values: "1x70" }
      - { series: 'groupcache_members{instance="single-0", namespace="shop", cluster="single", state="active"}', values: "1x70" }
      - { series: 'groupcache_operator_cluster_condition{instance="op-0", namespace="shop", cluster="spread", type="VotersSpread", status="True", reason="AcrossZones"}', values: "1x70" }
      - { series: 'groupcache_members{instance="spread-0", namespace="shop", cluster="spread", state="active"}', values: "3x70" }
    alert_rule_test:
      - eval_time: 59m
        alertname: GroupcacheVotersNotSpread
        exp_alerts: []
      - eval_time: 61m
        alertname: GroupcacheVotersNotSpread
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: skewed, type: VotersSpread, reason: MajorityInOneZone }
            exp_annotations:
              summary: "shop/skewed would lose its quorum with one zone or host: check its VotersSpread condition"
              runbook_url: docs/operations/alerts.md#groupcachevotersnotspread

  - name: membership and certificate alerts keep firing after a leader change
    interval: 1m
    input_series:
      - { series: 'groupcache_operator_unconverged_nodes{instance="op-0", pod="op-0", namespace="shop", cluster="c"}', values: "1x7 stale" }
      - { series: 'groupcache_operator_unconverged_nodes{instance="op-1", pod="op-1", namespace="shop", cluster="c"}', values: "_x7 1x60" }
      - { series: 'groupcache_operator_guarded_members{instance="op-0", pod="op-0", namespace="shop", cluster="c"}', values: "1x7 stale" }
      - { series: 'groupcache_operator_guarded_members{instance="op-1", pod="op-1", namespace="shop", cluster="c"}', values: "_x7 1x60" }
      - { series: 'groupcache_operator_earlier_memberships{instance="op-0", pod="op-0", namespace="shop", cluster="c"}', values: "1x7 stale" }
      - { series: 'groupcache_operator_earlier_memberships{instance="op-1", pod="op-1", namespace="shop", cluster="c"}', values: "_x7 1x60" }
      - { series: 'groupcache_operator_certificate_expiry_timestamp_seconds{instance="op-0", pod="op-0", namespace="shop", cluster="c", certificate="node"}', values: "864000x7 stale" }
      - { series: 'groupcache_operator_certificate_expiry_timestamp_seconds{instance="op-1", pod="op-1", namespace="shop", cluster="c", certificate="node"}', values: "_x7 864000x90" }
      - { series: 'groupcache_operator_certificate_lifetime_seconds{instance="op-0", pod="op-0", namespace="shop", cluster="c", certificate="node"}', values: "7776000x7 stale" }
      - { series: 'groupcache_operator_certificate_lifetime_seconds{instance="op-1", pod="op-1", namespace="shop", cluster="c", certificate="node"}', values: "_x7 7776000x90" }
    alert_rule_test:
      - eval_time: 11m
        alertname: GroupcacheRingNotConverged
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c }
            exp_annotations:
              summary: 1 nodes of shop/c have not acknowledged the current membership
              runbook_url: docs/operations/alerts.md#groupcacheringnotconverged
      - eval_time: 9m
        alertname: GroupcacheMembersMissing
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, cluster: c }
            exp_annotations:
              summary: 1 members of shop/c appear to be down but are still in the ring
              runbook_url: docs/operations/alerts.md#groupcachemembersmissing
      - eval_time: 16m
        alertname: GroupcacheRingNotSettled
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c }
            exp_annotations:
              summary: 1 previous memberships of shop/c are still in effect
              runbook_url: docs/operations/alerts.md#groupcacheringnotsettled
      - eval_time: 62m
        alertname: GroupcacheCertificateEndsSoon
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c, certificate: node }
            exp_annotations:
              summary: the node certificate of shop/c expires in 9d 22h 58m 0s and has not been renewed
              runbook_url: docs/operations/alerts.md#groupcachecertificateendssoon

  - name: a paused cluster fires after a day, even if the leader changes
    interval: 5m
    input_series:
      - { series: 'groupcache_operator_cluster_condition{instance="op-0", pod="op-0", namespace="shop", cluster="c", type="Paused", status="True", reason="Paused"}', values: "1x100 stale" }
      - { series: 'groupcache_operator_cluster_condition{instance="op-1", pod="op-1", namespace="shop", cluster="c", type="Paused", status="True", reason="Paused"}', values: "_x102 1x300" }
      - { series: 'groupcache_operator_cluster_condition{instance="op-0", namespace="shop", cluster="d", type="Paused", status="False", reason="Managed"}', values: "1x400" }
    alert_rule_test:
      - eval_time: 23h
        alertname: GroupcacheClusterPaused
        exp_alerts: []
      - eval_time: 25h
        alertname: GroupcacheClusterPaused
        exp_alerts:
          - exp_labels: { severity: info, namespace: shop, cluster: c, type: Paused }
            exp_annotations:
              summary: shop/c has been paused for a day
              runbook_url: docs/operations/alerts.md#groupcacheclusterpaused

  - name: a failing loader fires even if its breaker is sometimes half-open, and an unused group does not
    interval: 1m
    input_series:
      - { series: 'groupcache_load_breaker{namespace="shop", cluster="c", instance="a", group="users"}', values: "0 2 1 2 1 2 1 2 1 2 1 2 1 2 1 2 1 2 1 2 1" }
      - { series: 'groupcache_load_failures_total{namespace="shop", cluster="c", instance="a", group="users"}', values: "0+1x60" }
      - { series: 'groupcache_loads_refused_total{namespace="shop", cluster="c", instance="a", group="users"}', values: "0x60" }
      # The breaker opened once, and the group has been idle since.
      - { series: 'groupcache_load_breaker{namespace="shop", cluster="c", instance="a", group="quiet"}', values: "2 2 1x60" }
      - { series: 'groupcache_load_failures_total{namespace="shop", cluster="c", instance="a", group="quiet"}', values: "20x60" }
      - { series: 'groupcache_loads_refused_total{namespace="shop", cluster="c", instance="a", group="quiet"}', values: "0x60" }
      # One load every eight minutes, which is rejected.
      - { series: 'groupcache_load_breaker{namespace="shop", cluster="c", instance="a", group="seldom"}', values: "2 2 1x60" }
      - { series: 'groupcache_load_failures_total{namespace="shop", cluster="c", instance="a", group="seldom"}', values: "20x60" }
      - { series: 'groupcache_loads_refused_total{namespace="shop", cluster="c", instance="a", group="seldom"}', values: "0x7 1x8 2x8 3x60" }
      # The loader recovers repeatedly, so it is not down.
      - { series: 'groupcache_load_breaker{namespace="shop", cluster="c", instance="a", group="pages"}', values: "0 2 0 2 0 2 0 2 0 2 0 2 0 2 0 2 0 2 0 2 0" }
      - { series: 'groupcache_load_failures_total{namespace="shop", cluster="c", instance="a", group="pages"}', values: "0+10x60" }
      - { series: 'groupcache_loads_refused_total{namespace="shop", cluster="c", instance="a", group="pages"}', values: "0+10x60" }
    alert_rule_test:
      - eval_time: 2m
        alertname: GroupcacheLoaderDown
        exp_alerts: []
      - eval_time: 15m
        alertname: GroupcacheLoaderDown
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, cluster: c, instance: a, group: users }
            exp_annotations:
              summary: the loader for group users of shop/c is failing and its circuit breaker is open on node a
              runbook_url: docs/operations/alerts.md#groupcacheloaderdown
          - exp_labels: { severity: critical, namespace: shop, cluster: c, instance: a, group: seldom }
            exp_annotations:
              summary: the loader for group seldom of shop/c is failing and its circuit breaker is open on node a
              runbook_url: docs/operations/alerts.md#groupcacheloaderdown

  - name: failing loads fire with their cause, unless the loader has recovered or the group is idle
    interval: 1m
    input_series:
      - { series: 'groupcache_loader_failing{namespace="shop", cluster="c", instance="a", group="users", cause="credentials"}', values: "0 1x12 0 1x10" }
      - { series: 'groupcache_loader_failing{namespace="shop", cluster="c", instance="a", group="users", cause="timeout"}', values: "0 0x12 1 0x10" }
      - { series: 'groupcache_load_failures_total{namespace="shop", cluster="c", instance="a", group="users"}', values: "0+1x30" }
      - { series: 'groupcache_loader_failing{namespace="shop", cluster="c", instance="a", group="quiet", cause="error"}', values: "1x30" }
      - { series: 'groupcache_load_failures_total{namespace="shop", cluster="c", instance="a", group="quiet"}', values: "3x30" }
      - { series: 'groupcache_loader_failing{namespace="shop", cluster="c", instance="a", group="pages", cause="error"}', values: "0 1x13 0x10" }
      - { series: 'groupcache_load_failures_total{namespace="shop", cluster="c", instance="a", group="pages"}', values: "0+1x30" }
    alert_rule_test:
      - eval_time: 3m
        alertname: GroupcacheLoaderFailing
        exp_alerts: []
      - eval_time: 15m
        alertname: GroupcacheLoaderFailing
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c, instance: a, group: users, cause: credentials }
            exp_annotations:
              summary: "loads for group users of shop/c are failing on node a (cause: credentials)"
              runbook_url: docs/operations/alerts.md#groupcacheloaderfailing

  - name: an address that stays ejected fires, unless the group is idle
    interval: 1m
    input_series:
      - { series: 'groupcache_loader_ejected_addresses{namespace="shop", cluster="c", instance="a", group="users"}', values: "0 1x30" }
      - { series: 'groupcache_loads_total{namespace="shop", cluster="c", instance="a", group="users"}', values: "0+10x30" }
      - { series: 'groupcache_loader_ejected_addresses{namespace="shop", cluster="c", instance="a", group="quiet"}', values: "1x30" }
      - { series: 'groupcache_loads_total{namespace="shop", cluster="c", instance="a", group="quiet"}', values: "9x30" }
    alert_rule_test:
      - eval_time: 10m
        alertname: GroupcacheLoaderAddressEjected
        exp_alerts: []
      - eval_time: 20m
        alertname: GroupcacheLoaderAddressEjected
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c, instance: a, group: users }
            exp_annotations:
              summary: node a has ejected 1 of the loader's addresses for group users of shop/c
              runbook_url: docs/operations/alerts.md#groupcacheloaderaddressejected

  - name: an installation without a leader fires, even next to a healthy one or without metrics
    interval: 1m
    input_series:
      - { series: 'groupcache_operator_leader{instance="op-0", namespace="well", job="op"}', values: "0x60" }
      - { series: 'groupcache_operator_leader{instance="op-1", namespace="well", job="op"}', values: "1x60" }
      - { series: 'groupcache_operator_leader{instance="op-0", namespace="waits", job="op"}', values: "0x60" }
      - { series: 'groupcache_operator_leader{instance="op-1", namespace="waits", job="op"}', values: "0x60" }
      - { series: 'groupcache_operator_leader{instance="op-0", namespace="dead", job="op"}', values: "1x5 stale" }
      # An upgrade: new pods on different hosts.
      - { series: 'groupcache_operator_leader{instance="op-0", namespace="new", job="op", node="m-1", pod_template_hash="a"}', values: "1x5 stale" }
      - { series: 'groupcache_operator_leader{instance="op-1", namespace="new", job="op", node="m-2", pod_template_hash="b"}', values: "_x5 0 1x60" }
    alert_rule_test:
      - eval_time: 9m
        alertname: GroupcacheNobodyLeads
        exp_alerts: []
      - eval_time: 30m
        alertname: GroupcacheNobodyLeads
        exp_alerts:
          - exp_labels: { severity: critical, namespace: waits, job: op }
            exp_annotations:
              summary: "the operator in namespace waits has no leader: memberships are not updated and replacement nodes cannot join"
              runbook_url: docs/operations/alerts.md#groupcachenobodyleads
          - exp_labels: { severity: critical, namespace: dead, job: op }
            exp_annotations:
              summary: "the operator in namespace dead has no leader: memberships are not updated and replacement nodes cannot join"
              runbook_url: docs/operations/alerts.md#groupcachenobodyleads
      - eval_time: 30m
        alertname: GroupcacheOperatorNotScraped
        exp_alerts: []

  - name: an operator that is not scraped fires
    interval: 1m
    input_series: []
    alert_rule_test:
      - eval_time: 14m
        alertname: GroupcacheOperatorNotScraped
        exp_alerts: []
      - eval_time: 30m
        alertname: GroupcacheOperatorNotScraped
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "the operator is down or not scraped, so most alerts cannot fire"
              runbook_url: docs/operations/alerts.md#groupcacheoperatornotscraped
      - eval_time: 30m
        alertname: GroupcacheNobodyLeads
        exp_alerts: []

  - name: only certificates that were not renewed fire
    interval: 1m
    input_series:
      - { series: 'groupcache_operator_certificate_expiry_timestamp_seconds{namespace="shop", cluster="c", certificate="node"}', values: "1900000x200" }
      - { series: 'groupcache_operator_certificate_expiry_timestamp_seconds{namespace="shop", cluster="c", certificate="authority"}', values: "99000000x200" }
      - { series: 'groupcache_operator_certificate_lifetime_seconds{namespace="shop", cluster="c", certificate="node"}', values: "7776000x200" }
      - { series: 'groupcache_operator_certificate_lifetime_seconds{namespace="shop", cluster="c", certificate="authority"}', values: "157680000x200" }
      # A CA that is valid for ten days fires with two days left, but not with a week left.
      - { series: 'groupcache_operator_certificate_expiry_timestamp_seconds{namespace="shop", cluster="brief", certificate="node"}', values: "604800x200" }
      - { series: 'groupcache_operator_certificate_expiry_timestamp_seconds{namespace="shop", cluster="brief", certificate="authority"}', values: "604800x200" }
      - { series: 'groupcache_operator_certificate_lifetime_seconds{namespace="shop", cluster="brief", certificate="node"}', values: "864000x200" }
      - { series: 'groupcache_operator_certificate_lifetime_seconds{namespace="shop", cluster="brief", certificate="authority"}', values: "864000x200" }
      - { series: 'groupcache_operator_certificate_expiry_timestamp_seconds{namespace="shop", cluster="late", certificate="authority"}', values: "172800x200" }
      - { series: 'groupcache_operator_certificate_lifetime_seconds{namespace="shop", cluster="late", certificate="node"}', values: "864000x200" }
      - { series: 'groupcache_operator_certificate_lifetime_seconds{namespace="shop", cluster="late", certificate="authority"}', values: "864000x200" }
    alert_rule_test:
      - eval_time: 2h
        alertname: GroupcacheCertificateEndsSoon
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c, certificate: node }
            exp_annotations:
              summary: the node certificate of shop/c expires in 21d 21h 46m 40s and has not been renewed
              runbook_url: docs/operations/alerts.md#groupcachecertificateendssoon
          - exp_labels: { severity: warning, namespace: shop, cluster: late, certificate: authority }
            exp_annotations:
              summary: the authority certificate of shop/late expires in 1d 22h 0m 0s and has not been renewed
              runbook_url: docs/operations/alerts.md#groupcachecertificateendssoon

  - name: a node with an old certificate fires, and one with a short-lived CA does not
    interval: 1m
    input_series:
      - { series: 'groupcache_certificate_expiry_timestamp_seconds{namespace="shop", cluster="c", instance="stuck"}', values: "864000x200" }
      - { series: 'groupcache_certificate_expiry_timestamp_seconds{namespace="shop", cluster="c", instance="synced"}', values: "5184000x200" }
      - { series: 'groupcache_operator_certificate_expiry_timestamp_seconds{namespace="shop", cluster="c", certificate="node"}', values: "5184000x200" }
      # Another cluster, with a short-lived CA.
      - { series: 'groupcache_operator_certificate_expiry_timestamp_seconds{namespace="shop", cluster="d", certificate="node"}', values: "604800x200" }
      - { series: 'groupcache_certificate_expiry_timestamp_seconds{namespace="brief", cluster="b", instance="b"}', values: "604800x200" }
      - { series: 'groupcache_operator_certificate_expiry_timestamp_seconds{namespace="brief", cluster="b", certificate="node"}', values: "604800x200" }
      - { series: 'groupcache_certificate_expiry_timestamp_seconds{namespace="left", cluster="l", instance="l"}', values: "864000x200" }
    alert_rule_test:
      - eval_time: 2h
        alertname: GroupcacheNodeCertificateIsOld
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c, instance: stuck }
            exp_annotations:
              summary: "the cluster port certificate on node stuck of shop/c expires in 9d 22h 0m 0s: the node has not received a renewed certificate"
              runbook_url: docs/operations/alerts.md#groupcachenodecertificateisold
          - exp_labels: { severity: warning, namespace: left, cluster: l, instance: l }
            exp_annotations:
              summary: "the cluster port certificate on node l of left/l expires in 9d 22h 0m 0s: the node has not received a renewed certificate"
              runbook_url: docs/operations/alerts.md#groupcachenodecertificateisold

  - name: the data port certificate warns two weeks before expiry, and is critical three days before
    interval: 1m
    input_series:
      - { series: 'groupcache_data_certificate_expiry_timestamp_seconds{namespace="shop", cluster="c", instance="later"}', values: "2000000x200" }
      - { series: 'groupcache_data_certificate_expiry_timestamp_seconds{namespace="shop", cluster="c", instance="soon"}', values: "864000x200" }
      - { series: 'groupcache_data_certificate_expiry_timestamp_seconds{namespace="shop", cluster="c", instance="now"}', values: "172800x200" }
      - { series: 'groupcache_data_certificate_expiry_timestamp_seconds{namespace="shop", cluster="c", instance="renewed"}', values: "864000x30 7776000x200" }
    alert_rule_test:
      - eval_time: 2h
        alertname: GroupcacheDataCertificateEndsSoon
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c, instance: soon }
            exp_annotations:
              summary: the data port certificate on node soon of shop/c expires in 9d 22h 0m 0s
              runbook_url: docs/operations/alerts.md#groupcachedatacertificateendssoon
          - exp_labels: { severity: warning, namespace: shop, cluster: c, instance: now }
            exp_annotations:
              summary: the data port certificate on node now of shop/c expires in 1d 22h 0m 0s
              runbook_url: docs/operations/alerts.md#groupcachedatacertificateendssoon
      - eval_time: 2h
        alertname: GroupcacheDataCertificateEnds
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, cluster: c, instance: now }
            exp_annotations:
              summary: "the data port certificate on node now of shop/c expires in 1d 22h 0m 0s: clients will be unable to connect"
              runbook_url: docs/operations/alerts.md#groupcachedatacertificateends

  - name: frequent failures fire, occasional ones do not
    interval: 1m
    input_series:
      - { series: 'groupcache_removes_total{namespace="shop", cluster="c", group="users", outcome="ok"}', values: "0+80x60" }
      - { series: 'groupcache_removes_total{namespace="shop", cluster="c", group="users", outcome="partial"}', values: "0+20x60" }
      # Another cluster with a group of the same name, which must not mask the failure.
      - { series: 'groupcache_removes_total{namespace="shop", cluster="busy", group="users", outcome="ok"}', values: "0+9000x60" }
      - { series: 'groupcache_removes_total{namespace="shop", cluster="c", group="pages", outcome="ok"}', values: "0+99x60" }
      - { series: 'groupcache_removes_total{namespace="shop", cluster="c", group="pages", outcome="partial"}', values: "0+1x60" }
      - { series: 'groupcache_loads_shed_total{namespace="shop", cluster="c", instance="a", group="users"}', values: "0+60x60" }
      - { series: 'groupcache_loads_shed_total{namespace="shop", cluster="c", instance="a", group="pages"}', values: "5x60" }
      - { series: 'groupcache_refusals_total{namespace="shop", cluster="c", instance="a", reason="memory"}', values: "0+60x60" }
      - { series: 'groupcache_refusals_total{namespace="shop", cluster="c", instance="b", reason="memory"}', values: "0+60x60" }
      # A single burst, and a reason that has another alert.
      - { series: 'groupcache_refusals_total{namespace="shop", cluster="c", instance="a", reason="connections"}', values: "0x26 500x34" }
      - { series: 'groupcache_refusals_total{namespace="shop", cluster="c", instance="a", reason="load_queue"}', values: "0+60x60" }
      - { series: 'groupcache_operator_reconciles_total{instance="op-0", result="Failed"}', values: "0+1x60" }
      - { series: 'groupcache_operator_reconciles_total{instance="op-1", result="Failed"}', values: "0x20 1x40" }
      # An outdated RBAC role, a flaky API server, a brief API server outage, and conflicts.
      - { series: 'groupcache_operator_reconciles_total{instance="op-2", result="Refused"}', values: "0+1x60" }
      - { series: 'groupcache_operator_reconciles_total{instance="op-2", result="Done"}', values: "0+9x60" }
      - { series: 'groupcache_operator_reconciles_total{instance="op-3", result="Unanswered"}', values: "0 0+1x60" }
      - { series: 'groupcache_operator_reconciles_total{instance="op-3", result="TimedOut"}', values: "0 0+1x60" }
      - { series: 'groupcache_operator_reconciles_total{instance="op-4", result="Unanswered"}', values: "0x20 300x40" }
      - { series: 'groupcache_operator_reconciles_total{instance="op-5", result="Conflict"}', values: "0+1x60" }
    alert_rule_test:
      - eval_time: 30m
        alertname: GroupcacheRemovesFail
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c, group: users }
            exp_annotations:
              summary: more than 10% of Removes for group users of shop/c are failing
              runbook_url: docs/operations/alerts.md#groupcacheremovesfail
      - eval_time: 30m
        alertname: GroupcacheLoadsShed
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c, instance: a, group: users }
            exp_annotations:
              summary: "node a is shedding 1 loads/s for group users of shop/c: the concurrency limits are exceeded"
              runbook_url: docs/operations/alerts.md#groupcacheloadsshed
      - eval_time: 30m
        alertname: GroupcacheCallsRefused
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c, reason: memory }
            exp_annotations:
              summary: the nodes of shop/c refuse 2 calls or connections/s, with the reason memory
              runbook_url: docs/operations/alerts.md#groupcachecallsrefused
      # op-4's brief outage falls within the ten-minute query range.
      - eval_time: 29m
        alertname: GroupcacheReconcilesFail
        exp_alerts:
          - exp_labels: { severity: warning, instance: op-0 }
            exp_annotations: &ten
              summary: 10 reconciles failed in 10 minutes
              runbook_url: docs/operations/alerts.md#groupcachereconcilesfail
          - exp_labels: { severity: warning, instance: op-2 }
            exp_annotations: *ten
          - exp_labels: { severity: warning, instance: op-3 }
            exp_annotations:
              summary: 20 reconciles failed in 10 minutes
              runbook_url: docs/operations/alerts.md#groupcachereconcilesfail

  - name: a group that forbids eviction fires for its fullest node, unless that lasts only briefly
    interval: 1m
    input_series:
      - { series: 'groupcache_key_value_utilization_percent{namespace="shop", cluster="c", instance="a", group="locks"}', values: "97x20 60x10" }
      - { series: 'groupcache_key_value_utilization_percent{namespace="shop", cluster="c", instance="b", group="locks"}', values: "80x30" }
      - { series: 'groupcache_key_value_utilization_percent{namespace="shop", cluster="c", instance="a", group="burst"}', values: "50x7 95 95 95 50x20" }
    alert_rule_test:
      - eval_time: 10m
        alertname: GroupcacheGroupFull
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c, group: locks }
            exp_annotations:
              summary: "group locks of shop/c forbids eviction and is 97% full: at 100% it rejects writes"
              runbook_url: docs/operations/alerts.md#groupcachegroupfull
      - eval_time: 22m
        alertname: GroupcacheGroupFull
        exp_alerts: []

  - name: missing replicas fire once per group, unless they are restored soon
    interval: 1m
    input_series:
      - { series: 'groupcache_key_value_missing_replicas{namespace="shop", cluster="c", instance="a", group="locks"}', values: "1x20 0x10" }
      - { series: 'groupcache_key_value_missing_replicas{namespace="shop", cluster="c", instance="b", group="locks"}', values: "1x20 0x10" }
      - { series: 'groupcache_key_value_missing_replicas{namespace="shop", cluster="c", instance="a", group="restored"}', values: "1 1 1 0 1 1 1 0 1 1 1 0x20" }
    alert_rule_test:
      - eval_time: 10m
        alertname: GroupcacheReplicasMissing
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c, group: locks }
            exp_annotations:
              summary: "group locks of shop/c lacks replicas: another failure can lose entries"
              runbook_url: docs/operations/alerts.md#groupcachereplicasmissing
      - eval_time: 22m
        alertname: GroupcacheReplicasMissing
        exp_alerts: []

  - name: each sign of a lasting overload fires, once per node, and a burst does not
    interval: 1m
    input_series:
      - { series: 'groupcache_calls_shed_total{namespace="shop", cluster="c", instance="sheds", group="users"}', values: "0+600x15 9000x15" }
      - { series: 'groupcache_calls_shed_total{namespace="shop", cluster="c", instance="sheds", group="prices"}', values: "0+60x15 900x15" }
      - { series: 'groupcache_connections_abandoned_total{namespace="shop", cluster="c", instance="abandoned"}', values: "0+600x15 9000x15" }
      - { series: 'groupcache_queue_delay_seconds{namespace="shop", cluster="c", instance="queues"}', values: "0.3x15 0x15" }
      - { series: 'groupcache_calls_shed_total{namespace="shop", cluster="c", instance="burst", group="users"}', values: "0 0 5000x28" }
      - { series: 'groupcache_connections_abandoned_total{namespace="shop", cluster="c", instance="burst"}', values: "0 0 5000x28" }
      - { series: 'groupcache_queue_delay_seconds{namespace="shop", cluster="c", instance="burst"}', values: "0 0 2 0x27" }
      - { series: 'groupcache_calls_shed_total{namespace="shop", cluster="c", instance="well", group="users"}', values: "0x30" }
      - { series: 'groupcache_connections_abandoned_total{namespace="shop", cluster="c", instance="well"}', values: "0+1x30" }
      - { series: 'groupcache_queue_delay_seconds{namespace="shop", cluster="c", instance="well"}', values: "0.002x30" }
    alert_rule_test:
      - eval_time: 4m
        alertname: GroupcacheNodeOverloaded
        exp_alerts: []
      - eval_time: 7m
        alertname: GroupcacheNodeOverloaded
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c, instance: sheds }
            exp_annotations:
              summary: "node sheds of shop/c is short of CPU: requests are delayed or shed"
              runbook_url: docs/operations/alerts.md#groupcachenodeoverloaded
          - exp_labels: { severity: warning, namespace: shop, cluster: c, instance: abandoned }
            exp_annotations:
              summary: "node abandoned of shop/c is short of CPU: requests are delayed or shed"
              runbook_url: docs/operations/alerts.md#groupcachenodeoverloaded
          - exp_labels: { severity: warning, namespace: shop, cluster: c, instance: queues }
            exp_annotations:
              summary: "node queues of shop/c is short of CPU: requests are delayed or shed"
              runbook_url: docs/operations/alerts.md#groupcachenodeoverloaded
      - eval_time: 19m
        alertname: GroupcacheNodeOverloaded
        exp_alerts: []

  - name: missed Removes fire if they recur, also rarely and across restarts, and a burst of an hour does not
    interval: 5m
    input_series:
      - { series: 'groupcache_audit_outcomes_total{namespace="shop", cluster="c", instance="a", group="steady", outcome="missed"}', values: "0+10x48 480x120" }
      # One finding after 1, 7 and 13 hours: before a restart, after it, and in a pod with another address.
      - { series: 'groupcache_audit_outcomes_total{namespace="shop", cluster="c", instance="a", group="rare", outcome="missed"}', values: "0x11 1x35 0x35 1x35" }
      - { series: 'groupcache_audit_outcomes_total{namespace="shop", cluster="c", instance="b", group="rare", outcome="missed"}', values: "_x120 0x35 1x12" }
      # The restart resets the counter, which is no finding.
      - { series: 'groupcache_audit_outcomes_total{namespace="shop", cluster="c", instance="a", group="deployed", outcome="missed"}', values: "0x12 500+500x11 6000x50 0x100" }
      - { series: 'groupcache_audit_outcomes_total{namespace="shop", cluster="c", instance="b", group="deployed", outcome="missed"}', values: "0x12 500+500x11 6000x150" }
      - { series: 'groupcache_audit_outcomes_total{namespace="shop", cluster="c", instance="a", group="timestamps", outcome="unstable"}', values: "0+10x170" }
      - { series: 'groupcache_audit_outcomes_total{namespace="shop", cluster="c", instance="a", group="timestamps", outcome="missed"}', values: "0x170" }
    alert_rule_test:
      - eval_time: 2h
        alertname: GroupcacheRemovesMissed
        exp_alerts: []
      - eval_time: 3h
        alertname: GroupcacheRemovesMissed
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c, group: steady }
            exp_annotations:
              summary: "values of group steady of shop/c keep changing without a Remove: groupcachectl check names recent keys"
              runbook_url: docs/operations/alerts.md#groupcacheremovesmissed
      - eval_time: 12h
        alertname: GroupcacheRemovesMissed
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c, group: steady }
            exp_annotations:
              summary: "values of group steady of shop/c keep changing without a Remove: groupcachectl check names recent keys"
              runbook_url: docs/operations/alerts.md#groupcacheremovesmissed
      - eval_time: 14h
        alertname: GroupcacheRemovesMissed
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c, group: rare }
            exp_annotations:
              summary: "values of group rare of shop/c keep changing without a Remove: groupcachectl check names recent keys"
              runbook_url: docs/operations/alerts.md#groupcacheremovesmissed
          - exp_labels: { severity: warning, namespace: shop, cluster: c, group: steady }
            exp_annotations:
              summary: "values of group steady of shop/c keep changing without a Remove: groupcachectl check names recent keys"
              runbook_url: docs/operations/alerts.md#groupcacheremovesmissed
