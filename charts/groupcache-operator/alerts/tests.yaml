# Tests of the alerts: promtool test rules tests.yaml
rule_files: [rules.yaml]
evaluation_interval: 1m
tests:
  - name: lasting faults fire, short ones do not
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
              summary: 1 nodes of shop/slow have not acknowledged the membership in force
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheringnotconverged
      - eval_time: 9m
        alertname: GroupcacheRingNotConverged
        exp_alerts: []
      - eval_time: 30m
        alertname: GroupcacheMembersMissing
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, cluster: slow }
            exp_annotations:
              summary: 2 members of shop/slow appear lost and are kept in the ring
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachemembersmissing
      - eval_time: 30m
        alertname: GroupcacheRingNotSettled
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: slow }
            exp_annotations:
              summary: 3 earlier memberships of shop/slow still bind
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheringnotsettled
      - eval_time: 30m
        alertname: GroupcacheNodeCutOff
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c, instance: a }
            exp_annotations:
              summary: "the node a of shop/c has no grants: it loads every Get and keeps nothing"
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachenodecutoff

  - name: lasting conditions fire, and the alert continues under the next operator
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
              summary: no node of shop/down is ready
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheclusterunavailable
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
              summary: "shop/down is degraded: see its condition"
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheclusterdegraded
      - eval_time: 9m
        alertname: GroupcacheConfigurationNotApplied
        exp_alerts: []
      - eval_time: 11m
        alertname: GroupcacheConfigurationNotApplied
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: wrong, type: ConfigurationApplied }
            exp_annotations:
              summary: "shop/wrong does not use the configuration of its spec: see its condition"
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheconfigurationnotapplied
      - eval_time: 9m
        alertname: GroupcacheCertificatesNotReady
        exp_alerts: []
      - eval_time: 11m
        alertname: GroupcacheCertificatesNotReady
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: own, type: CertificatesReady }
            exp_annotations:
              summary: "shop/own does not have the certificates of its spec: see its condition"
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachecertificatesnotready
      - eval_time: 9m
        alertname: GroupcacheChangesMissed
        exp_alerts: []
      - eval_time: 11m
        alertname: GroupcacheChangesMissed
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: fed, type: ChangesFollowed }
            exp_annotations:
              summary: "shop/fed misses changes of a database: see its condition"
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachechangesmissed
      - eval_time: 9m
        alertname: GroupcacheDatabaseSetupIncomplete
        exp_alerts: []
      - eval_time: 11m
        alertname: GroupcacheDatabaseSetupIncomplete
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: risky, type: ChangesFollowed }
            exp_annotations:
              summary: "a setting of a database that shop/risky follows is dangerous: see its condition"
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachedatabasesetupincomplete

  - name: an alert on a ring or a certificate continues under the next operator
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
              summary: 1 nodes of shop/c have not acknowledged the membership in force
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheringnotconverged
      - eval_time: 9m
        alertname: GroupcacheMembersMissing
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, cluster: c }
            exp_annotations:
              summary: 1 members of shop/c appear lost and are kept in the ring
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachemembersmissing
      - eval_time: 16m
        alertname: GroupcacheRingNotSettled
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c }
            exp_annotations:
              summary: 1 earlier memberships of shop/c still bind
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheringnotsettled
      - eval_time: 62m
        alertname: GroupcacheCertificateEndsSoon
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c, certificate: node }
            exp_annotations:
              summary: the node certificate of shop/c expires in 9d 22h 58m 0s and was not renewed
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachecertificateendssoon

  - name: a pause fires after a day, also if the leader changes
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
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheclusterpaused

  - name: a failing loader fires although its breaker is half-open at times, and an unused group does not
    interval: 1m
    input_series:
      - { series: 'groupcache_load_breaker{namespace="shop", cluster="c", instance="a", group="users"}', values: "0 2 1 2 1 2 1 2 1 2 1 2 1 2 1 2 1 2 1 2 1" }
      - { series: 'groupcache_load_failures_total{namespace="shop", cluster="c", instance="a", group="users"}', values: "0+1x60" }
      - { series: 'groupcache_loads_refused_total{namespace="shop", cluster="c", instance="a", group="users"}', values: "0x60" }
      # Opened once, and not used since.
      - { series: 'groupcache_load_breaker{namespace="shop", cluster="c", instance="a", group="quiet"}', values: "2 2 1x60" }
      - { series: 'groupcache_load_failures_total{namespace="shop", cluster="c", instance="a", group="quiet"}', values: "20x60" }
      - { series: 'groupcache_loads_refused_total{namespace="shop", cluster="c", instance="a", group="quiet"}', values: "0x60" }
      # Used once in eight minutes, and refused.
      - { series: 'groupcache_load_breaker{namespace="shop", cluster="c", instance="a", group="seldom"}', values: "2 2 1x60" }
      - { series: 'groupcache_load_failures_total{namespace="shop", cluster="c", instance="a", group="seldom"}', values: "20x60" }
      - { series: 'groupcache_loads_refused_total{namespace="shop", cluster="c", instance="a", group="seldom"}', values: "0x7 1x8 2x8 3x60" }
      # It answers repeatedly, so it is not down.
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
              summary: the loader of the group users of shop/c fails so often that a does not call it
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheloaderdown
          - exp_labels: { severity: critical, namespace: shop, cluster: c, instance: a, group: seldom }
            exp_annotations:
              summary: the loader of the group seldom of shop/c fails so often that a does not call it
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheloaderdown

  - name: an install without a leader fires beside another install, and without any metrics
    interval: 1m
    input_series:
      - { series: 'groupcache_operator_leader{instance="op-0", namespace="well", job="op"}', values: "0x60" }
      - { series: 'groupcache_operator_leader{instance="op-1", namespace="well", job="op"}', values: "1x60" }
      - { series: 'groupcache_operator_leader{instance="op-0", namespace="waits", job="op"}', values: "0x60" }
      - { series: 'groupcache_operator_leader{instance="op-1", namespace="waits", job="op"}', values: "0x60" }
      - { series: 'groupcache_operator_leader{instance="op-0", namespace="dead", job="op"}', values: "1x5 stale" }
      # An upgrade: other pods, on other machines.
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
              summary: "no operator of the install in waits leads: rings do not change, and replaced nodes do not join"
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachenobodyleads
          - exp_labels: { severity: critical, namespace: dead, job: op }
            exp_annotations:
              summary: "no operator of the install in dead leads: rings do not change, and replaced nodes do not join"
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachenobodyleads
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
              summary: "no operator is scraped, so most alerts do not work; perhaps no operator runs"
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheoperatornotscraped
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
      # An authority with a lifetime of ten days fires with two days left, not with a week.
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
              summary: the node certificate of shop/c expires in 21d 21h 46m 40s and was not renewed
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachecertificateendssoon
          - exp_labels: { severity: warning, namespace: shop, cluster: late, certificate: authority }
            exp_annotations:
              summary: the authority certificate of shop/late expires in 1d 22h 0m 0s and was not renewed
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachecertificateendssoon

  - name: a node with an old certificate fires, and one with a short-lived authority does not
    interval: 1m
    input_series:
      - { series: 'groupcache_certificate_expiry_timestamp_seconds{namespace="shop", cluster="c", instance="stuck"}', values: "864000x200" }
      - { series: 'groupcache_certificate_expiry_timestamp_seconds{namespace="shop", cluster="c", instance="synced"}', values: "5184000x200" }
      - { series: 'groupcache_operator_certificate_expiry_timestamp_seconds{namespace="shop", cluster="c", certificate="node"}', values: "5184000x200" }
      # Another cluster, with a short-lived authority.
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
              summary: "the cluster port's certificate of stuck, a node of shop/c, expires in 9d 22h 0m 0s: no renewed certificate has reached the node"
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachenodecertificateisold
          - exp_labels: { severity: warning, namespace: left, cluster: l, instance: l }
            exp_annotations:
              summary: "the cluster port's certificate of l, a node of left/l, expires in 9d 22h 0m 0s: no renewed certificate has reached the node"
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachenodecertificateisold

  - name: the data port's certificate fires two weeks before its expiry, and as critical three days before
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
              summary: the data port's certificate of soon, a node of shop/c, expires in 9d 22h 0m 0s
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachedatacertificateendssoon
          - exp_labels: { severity: warning, namespace: shop, cluster: c, instance: now }
            exp_annotations:
              summary: the data port's certificate of now, a node of shop/c, expires in 1d 22h 0m 0s
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachedatacertificateendssoon
      - eval_time: 2h
        alertname: GroupcacheDataCertificateEnds
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, cluster: c, instance: now }
            exp_annotations:
              summary: "the data port's certificate of now, a node of shop/c, expires in 1d 22h 0m 0s: applications cannot connect after that"
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachedatacertificateends

  - name: frequent failures fire, occasional ones do not
    interval: 1m
    input_series:
      - { series: 'groupcache_removes_total{namespace="shop", cluster="c", group="users", outcome="ok"}', values: "0+80x60" }
      - { series: 'groupcache_removes_total{namespace="shop", cluster="c", group="users", outcome="partial"}', values: "0+20x60" }
      # Another cluster with a group of the same name, which must not hide it.
      - { series: 'groupcache_removes_total{namespace="shop", cluster="busy", group="users", outcome="ok"}', values: "0+9000x60" }
      - { series: 'groupcache_removes_total{namespace="shop", cluster="c", group="pages", outcome="ok"}', values: "0+99x60" }
      - { series: 'groupcache_removes_total{namespace="shop", cluster="c", group="pages", outcome="partial"}', values: "0+1x60" }
      - { series: 'groupcache_loads_shed_total{namespace="shop", cluster="c", instance="a", group="users"}', values: "0+60x60" }
      - { series: 'groupcache_loads_shed_total{namespace="shop", cluster="c", instance="a", group="pages"}', values: "5x60" }
      - { series: 'groupcache_operator_reconciles_total{instance="op-0", result="Failed"}', values: "0+1x60" }
      - { series: 'groupcache_operator_reconciles_total{instance="op-1", result="Failed"}', values: "0x20 1x40" }
      # An old role, an API server that answers at times, one that was away for a moment, and conflicts.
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
              summary: more than one in ten Removes of the group users of shop/c fails
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheremovesfail
      - eval_time: 30m
        alertname: GroupcacheLoadsShed
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, cluster: c, instance: a, group: users }
            exp_annotations:
              summary: "a sheds 1 loads a second of the group users of shop/c: more are waiting than its limits allow"
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheloadsshed
      # The moment without an answer for op-4 is within the ten minutes that are counted.
      - eval_time: 29m
        alertname: GroupcacheReconcilesFail
        exp_alerts:
          - exp_labels: { severity: warning, instance: op-0 }
            exp_annotations: &ten
              summary: 10 reconciles failed in 10 minutes
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachereconcilesfail
          - exp_labels: { severity: warning, instance: op-2 }
            exp_annotations: *ten
          - exp_labels: { severity: warning, instance: op-3 }
            exp_annotations:
              summary: 20 reconciles failed in 10 minutes
              runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachereconcilesfail
