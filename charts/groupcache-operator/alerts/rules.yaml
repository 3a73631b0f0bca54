# Alerts on metrics of the operator and the nodes. Each has a runbook: docs/operations/alerts.md.
groups:
  - name: groupcache-clusters
    rules:
      # Not for clusters that are scaled to zero. The leading operator exports the conditions. The alert continues when
      # another one leads, because its labels are dropped.
      - alert: GroupcacheClusterUnavailable
        expr: |
          max without (instance, pod, status, reason) (
            groupcache_operator_cluster_condition{type="Available", status!="True", reason!="ScaledToZero"}
          ) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "no node of {{ $labels.namespace }}/{{ $labels.cluster }} is ready"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheclusterunavailable
      - alert: GroupcacheClusterDegraded
        expr: |
          max without (instance, pod, status, reason) (
            groupcache_operator_cluster_condition{type="Degraded", status="True"}
          ) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.cluster }} is degraded: see its condition"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheclusterdegraded
      # A paused cluster has an alert of its own. Waiting for pods with more memory takes as long as their rollout.
      - alert: GroupcacheConfigurationNotApplied
        expr: |
          max without (instance, pod, status, reason) (
            groupcache_operator_cluster_condition{type="ConfigurationApplied", status="False", reason!="Paused", reason!="MemoryPending"}
          ) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.cluster }} does not use the configuration of its spec: see its condition"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheconfigurationnotapplied
      - alert: GroupcacheCertificatesNotReady
        expr: |
          max without (instance, pod, status, reason) (
            groupcache_operator_cluster_condition{type="CertificatesReady", status="False"}
          ) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.cluster }} does not have the certificates of its spec: see its condition"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachecertificatesnotready
      - alert: GroupcacheChangesMissed
        expr: |
          max without (instance, pod, status, reason) (
            groupcache_operator_cluster_condition{type="ChangesFollowed", status="False"}
          ) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.cluster }} misses changes of a database: see its condition"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachechangesmissed
      - alert: GroupcacheDatabaseSetupIncomplete
        expr: |
          max without (instance, pod, status, reason) (
            groupcache_operator_cluster_condition{type="ChangesFollowed", reason="SetupIncomplete"}
          ) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "a setting of a database that {{ $labels.namespace }}/{{ $labels.cluster }} follows is dangerous: see its condition"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachedatabasesetupincomplete
      # The 15 minutes cover the time between two leading operators. Without them the day would start again.
      - alert: GroupcacheClusterPaused
        expr: |
          max without (instance, pod, status, reason) (
            max_over_time(groupcache_operator_cluster_condition{type="Paused", status="True"}[15m])
          ) == 1
        for: 1d
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has been paused for a day"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheclusterpaused
      - alert: GroupcacheRingNotConverged
        expr: max without (instance, pod) (groupcache_operator_unconverged_nodes) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} nodes of {{ $labels.namespace }}/{{ $labels.cluster }} have not acknowledged the membership in force"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheringnotconverged
      - alert: GroupcacheMembersMissing
        expr: max without (instance, pod) (groupcache_operator_guarded_members) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} members of {{ $labels.namespace }}/{{ $labels.cluster }} appear lost and are kept in the ring"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachemembersmissing
      - alert: GroupcacheRingNotSettled
        expr: max without (instance, pod) (groupcache_operator_earlier_memberships) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} earlier memberships of {{ $labels.namespace }}/{{ $labels.cluster }} still bind"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheringnotsettled
      # For lifetimes of less than four months the alert fires with a quarter of the lifetime left: the operator and
      # cert-manager renew earlier.
      - alert: GroupcacheCertificateEndsSoon
        expr: |
          max without (instance, pod) (
            (groupcache_operator_certificate_expiry_timestamp_seconds - time() < 30 * 24 * 3600)
              < (groupcache_operator_certificate_lifetime_seconds / 4)
          )
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "the {{ $labels.certificate }} certificate of {{ $labels.namespace }}/{{ $labels.cluster }} expires in {{ $value | humanizeDuration }} and was not renewed"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachecertificateendssoon
  - name: groupcache-operator
    rules:
      # Per install, so that another one does not hide a dead one. An install without any metrics is remembered for six
      # hours. There are no further labels: some scrapes add the machine, or the hash of the Deployment's template, and
      # every upgrade would then leave a dead install behind.
      - alert: GroupcacheNobodyLeads
        expr: |
          max by (namespace, job) (max_over_time(groupcache_operator_leader[6h]))
            unless max by (namespace, job) (groupcache_operator_leader) == 1
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "no operator of the install in {{ $labels.namespace }} leads: rings do not change, and replaced nodes do not join"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachenobodyleads
      - alert: GroupcacheOperatorNotScraped
        expr: absent(groupcache_operator_leader)
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "no operator is scraped, so most alerts do not work; perhaps no operator runs"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheoperatornotscraped
      # Longer than the range that is counted: when the API server restarts, every cluster fails once, which is normal.
      - alert: GroupcacheReconcilesFail
        expr: |
          sum without (result) (
            increase(groupcache_operator_reconciles_total{result!~"(?i)done|conflict"}[10m])
          ) > 3
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanize }} reconciles failed in 10 minutes"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachereconcilesfail
  - name: groupcache-nodes
    rules:
      - alert: GroupcacheNodeCutOff
        expr: groupcache_serving_copies == 0 and groupcache_draining == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the node {{ $labels.instance }} of {{ $labels.namespace }}/{{ $labels.cluster }} has no grants: it loads every Get and keeps nothing"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachenodecutoff
      # Not if the operator reports that the cluster's certificate expires soon: then GroupcacheCertificateEndsSoon
      # fires, or the authority has a short lifetime.
      - alert: GroupcacheNodeCertificateIsOld
        expr: |
          groupcache_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
            unless on (namespace, cluster)
              groupcache_operator_certificate_expiry_timestamp_seconds{certificate="node"} - time() < 14 * 24 * 3600
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "the cluster port's certificate of {{ $labels.instance }}, a node of {{ $labels.namespace }}/{{ $labels.cluster }}, expires in {{ $value | humanizeDuration }}: no renewed certificate has reached the node"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachenodecertificateisold
      - alert: GroupcacheDataCertificateEndsSoon
        expr: groupcache_data_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "the data port's certificate of {{ $labels.instance }}, a node of {{ $labels.namespace }}/{{ $labels.cluster }}, expires in {{ $value | humanizeDuration }}"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachedatacertificateendssoon
      - alert: GroupcacheDataCertificateEnds
        expr: groupcache_data_certificate_expiry_timestamp_seconds - time() < 3 * 24 * 3600
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "the data port's certificate of {{ $labels.instance }}, a node of {{ $labels.namespace }}/{{ $labels.cluster }}, expires in {{ $value | humanizeDuration }}: applications cannot connect after that"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcachedatacertificateends
      # An open breaker becomes half-open when a load may be tried, and stays so until one is. Failed and refused loads
      # show that the group is still in use.
      - alert: GroupcacheLoaderDown
        expr: |
          min_over_time(groupcache_load_breaker[2m]) > 0
            and increase(groupcache_load_failures_total[10m]) + increase(groupcache_loads_refused_total[10m]) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "the loader of the group {{ $labels.group }} of {{ $labels.namespace }}/{{ $labels.cluster }} fails so often that {{ $labels.instance }} does not call it"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheloaderdown
      - alert: GroupcacheLoadsShed
        expr: rate(groupcache_loads_shed_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} sheds {{ $value | humanize }} loads a second of the group {{ $labels.group }} of {{ $labels.namespace }}/{{ $labels.cluster }}: more are waiting than its limits allow"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheloadsshed
      - alert: GroupcacheRemovesFail
        expr: |
          sum by (namespace, cluster, group) (rate(groupcache_removes_total{outcome!="ok"}[5m]))
            > 0.1 * sum by (namespace, cluster, group) (rate(groupcache_removes_total[5m]))
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "more than one in ten Removes of the group {{ $labels.group }} of {{ $labels.namespace }}/{{ $labels.cluster }} fails"
          runbook_url: https://groupcache.dev/docs/operations/alerts.md#groupcacheremovesfail
