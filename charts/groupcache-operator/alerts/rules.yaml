# Alerting rules for the operator and the nodes. Runbooks: docs/operations/alerts.md.
groups:
  - name: groupcache-clusters
    rules:
      # Excludes clusters that are scaled to zero. Only the operator's leader exports conditions, so its labels are
      # dropped to keep the alert firing across a leader change.
      - alert: GroupcacheClusterUnavailable
        expr: |
          max without (instance, pod, status, reason) (
            groupcache_operator_cluster_condition{type="Available", status!="True", reason!="ScaledToZero"}
          ) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has no ready nodes"
          runbook_url: docs/operations/alerts.md#groupcacheclusterunavailable
      - alert: GroupcacheClusterDegraded
        expr: |
          max without (instance, pod, status, reason) (
            groupcache_operator_cluster_condition{type="Degraded", status="True"}
          ) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.cluster }} is degraded: check its Degraded condition"
          runbook_url: docs/operations/alerts.md#groupcacheclusterdegraded
      # Paused clusters have their own alert. MemoryPending is expected for the duration of a rolling update.
      - alert: GroupcacheConfigurationNotApplied
        expr: |
          max without (instance, pod, status, reason) (
            groupcache_operator_cluster_condition{type="ConfigurationApplied", status="False", reason!="Paused", reason!="MemoryPending"}
          ) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has not applied its configuration: check its ConfigurationApplied condition"
          runbook_url: docs/operations/alerts.md#groupcacheconfigurationnotapplied
      - alert: GroupcacheCertificatesNotReady
        expr: |
          max without (instance, pod, status, reason) (
            groupcache_operator_cluster_condition{type="CertificatesReady", status="False"}
          ) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "certificates for {{ $labels.namespace }}/{{ $labels.cluster }} are not ready: check its CertificatesReady condition"
          runbook_url: docs/operations/alerts.md#groupcachecertificatesnotready
      - alert: GroupcacheChangesMissed
        expr: |
          max without (instance, pod, status, reason) (
            groupcache_operator_cluster_condition{type="ChangesFollowed", status="False"}
          ) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "a change feed of {{ $labels.namespace }}/{{ $labels.cluster }} is missing database changes: check its ChangesFollowed condition"
          runbook_url: docs/operations/alerts.md#groupcachechangesmissed
      - alert: GroupcacheDatabaseSetupIncomplete
        expr: |
          max without (instance, pod, status, reason) (
            groupcache_operator_cluster_condition{type="ChangesFollowed", reason="SetupIncomplete"}
          ) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "a change feed database of {{ $labels.namespace }}/{{ $labels.cluster }} has an unsafe setting: check its ChangesFollowed condition"
          runbook_url: docs/operations/alerts.md#groupcachedatabasesetupincomplete
      # One or two nodes cannot be spread.
      - alert: GroupcacheVotersNotSpread
        expr: |
          max without (instance, pod, status) (
            groupcache_operator_cluster_condition{type="VotersSpread", status="False"}
          ) == 1
          and on (namespace, cluster) groupcache_members{state="active"} >= 3
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.cluster }} would lose its quorum with one zone or host: check its VotersSpread condition"
          runbook_url: docs/operations/alerts.md#groupcachevotersnotspread
      # The 15-minute window bridges a leader change, which would otherwise reset the one-day timer.
      - alert: GroupcacheClusterPaused
        expr: |
          max without (instance, pod, status, reason) (
            max_over_time(groupcache_operator_cluster_condition{type="Paused", status="True"}[15m])
          ) == 1
        for: 1d
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has been paused for a day"
          runbook_url: docs/operations/alerts.md#groupcacheclusterpaused
      - alert: GroupcacheRingNotConverged
        expr: max without (instance, pod) (groupcache_operator_unconverged_nodes) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} nodes of {{ $labels.namespace }}/{{ $labels.cluster }} have not acknowledged the current membership"
          runbook_url: docs/operations/alerts.md#groupcacheringnotconverged
      - alert: GroupcacheMembersMissing
        expr: max without (instance, pod) (groupcache_operator_guarded_members) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} members of {{ $labels.namespace }}/{{ $labels.cluster }} appear to be down but are still in the ring"
          runbook_url: docs/operations/alerts.md#groupcachemembersmissing
      - alert: GroupcacheRingNotSettled
        expr: max without (instance, pod) (groupcache_operator_earlier_memberships) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} previous memberships of {{ $labels.namespace }}/{{ $labels.cluster }} are still in effect"
          runbook_url: docs/operations/alerts.md#groupcacheringnotsettled
      # For certificates that are valid for less than four months, fires when a quarter of the lifetime remains. The
      # operator and cert-manager both renew before that.
      - alert: GroupcacheCertificateEndsSoon
        expr: |
          max without (instance, pod) (
            (groupcache_operator_certificate_expiry_timestamp_seconds - time() < 30 * 24 * 3600)
              < (groupcache_operator_certificate_lifetime_seconds / 4)
          )
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "the {{ $labels.certificate }} certificate of {{ $labels.namespace }}/{{ $labels.cluster }} expires in {{ $value | humanizeDuration }} and has not been renewed"
          runbook_url: docs/operations/alerts.md#groupcachecertificateendssoon
  - name: groupcache-operator
    rules:
      # Evaluated per installation, so that a healthy one does not mask a failed one. An installation that stops
      # reporting is tracked for six hours. Other labels are dropped: some scrape configurations add the host or the pod
      # template hash, which would make every upgrade look like a failed installation.
      - alert: GroupcacheNobodyLeads
        expr: |
          max by (namespace, job) (max_over_time(groupcache_operator_leader[6h]))
            unless max by (namespace, job) (groupcache_operator_leader) == 1
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "the operator in namespace {{ $labels.namespace }} has no leader: memberships are not updated and replacement nodes cannot join"
          runbook_url: docs/operations/alerts.md#groupcachenobodyleads
      - alert: GroupcacheOperatorNotScraped
        expr: absent(groupcache_operator_leader)
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "the operator is down or not scraped, so most alerts cannot fire"
          runbook_url: docs/operations/alerts.md#groupcacheoperatornotscraped
      # The for duration exceeds the query range, because an API server restart normally fails one reconcile per
      # cluster.
      - alert: GroupcacheReconcilesFail
        expr: |
          sum without (result) (
            increase(groupcache_operator_reconciles_total{result!~"(?i)done|conflict"}[10m])
          ) > 3
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanize }} reconciles failed in 10 minutes"
          runbook_url: docs/operations/alerts.md#groupcachereconcilesfail
  - name: groupcache-nodes
    rules:
      - alert: GroupcacheNodeCutOff
        expr: groupcache_serving_copies == 0 and groupcache_draining == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "node {{ $labels.instance }} of {{ $labels.namespace }}/{{ $labels.cluster }} has no read lease: every Get bypasses the cache"
          runbook_url: docs/operations/alerts.md#groupcachenodecutoff
      # Suppressed if the operator also reports that the certificate expires soon. In that case either
      # GroupcacheCertificateEndsSoon fires or the CA is short-lived.
      - alert: GroupcacheNodeCertificateIsOld
        expr: |
          groupcache_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
            unless on (namespace, cluster)
              groupcache_operator_certificate_expiry_timestamp_seconds{certificate="node"} - time() < 14 * 24 * 3600
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "the cluster port certificate on node {{ $labels.instance }} of {{ $labels.namespace }}/{{ $labels.cluster }} expires in {{ $value | humanizeDuration }}: the node has not received a renewed certificate"
          runbook_url: docs/operations/alerts.md#groupcachenodecertificateisold
      - alert: GroupcacheDataCertificateEndsSoon
        expr: groupcache_data_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "the data port certificate on node {{ $labels.instance }} of {{ $labels.namespace }}/{{ $labels.cluster }} expires in {{ $value | humanizeDuration }}"
          runbook_url: docs/operations/alerts.md#groupcachedatacertificateendssoon
      - alert: GroupcacheDataCertificateEnds
        expr: groupcache_data_certificate_expiry_timestamp_seconds - time() < 3 * 24 * 3600
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "the data port certificate on node {{ $labels.instance }} of {{ $labels.namespace }}/{{ $labels.cluster }} expires in {{ $value | humanizeDuration }}: clients will be unable to connect"
          runbook_url: docs/operations/alerts.md#groupcachedatacertificateends
      # An open breaker becomes half-open when a trial load is allowed, and stays half-open until one is made. Failed or
      # rejected loads show that the group is still in use.
      - alert: GroupcacheLoaderDown
        expr: |
          min_over_time(groupcache_load_breaker[2m]) > 0
            and increase(groupcache_load_failures_total[10m]) + increase(groupcache_loads_refused_total[10m]) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "the loader for group {{ $labels.group }} of {{ $labels.namespace }}/{{ $labels.cluster }} is failing and its circuit breaker is open on node {{ $labels.instance }}"
          runbook_url: docs/operations/alerts.md#groupcacheloaderdown
      # One cause may alternate with another. A loader's health changes only with a load, so idle groups are excluded.
      - alert: GroupcacheLoaderFailing
        expr: |
          max_over_time(groupcache_loader_failing[2m]) > 0
            and ignoring (cause) sum without (cause) (groupcache_loader_failing) > 0
            and ignoring (cause) increase(groupcache_load_failures_total[10m]) > 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "loads for group {{ $labels.group }} of {{ $labels.namespace }}/{{ $labels.cluster }} are failing on node {{ $labels.instance }} (cause: {{ $labels.cause }})"
          runbook_url: docs/operations/alerts.md#groupcacheloaderfailing
      # Only a group that loads probes its ejected addresses.
      - alert: GroupcacheLoaderAddressEjected
        expr: groupcache_loader_ejected_addresses > 0 and increase(groupcache_loads_total[10m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "node {{ $labels.instance }} has ejected {{ $value }} of the loader's addresses for group {{ $labels.group }} of {{ $labels.namespace }}/{{ $labels.cluster }}"
          runbook_url: docs/operations/alerts.md#groupcacheloaderaddressejected
      # Local hits are never shed, and callers with short timeouts give up first, so any of the three may be the only
      # sign. The for duration exceeds the query ranges, so that a single burst does not fire.
      - alert: GroupcacheNodeOverloaded
        expr: |
          sum without (group) (rate(groupcache_calls_shed_total[3m])) > 0
            or rate(groupcache_connections_abandoned_total[3m]) > 1
            or avg_over_time(groupcache_queue_delay_seconds[3m]) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "node {{ $labels.instance }} of {{ $labels.namespace }}/{{ $labels.cluster }} is short of CPU: requests are delayed or shed"
          runbook_url: docs/operations/alerts.md#groupcachenodeoverloaded
      # A shortage of CPU and a full load queue have alerts of their own.
      - alert: GroupcacheCallsRefused
        expr: sum by (namespace, cluster, reason) (rate(groupcache_refusals_total{reason!~"cpu|load_queue"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "the nodes of {{ $labels.namespace }}/{{ $labels.cluster }} refuse {{ $value | humanize }} calls or connections/s, with the reason {{ $labels.reason }}"
          runbook_url: docs/operations/alerts.md#groupcachecallsrefused
      - alert: GroupcacheLoadsShed
        expr: rate(groupcache_loads_shed_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "node {{ $labels.instance }} is shedding {{ $value | humanize }} loads/s for group {{ $labels.group }} of {{ $labels.namespace }}/{{ $labels.cluster }}: the concurrency limits are exceeded"
          runbook_url: docs/operations/alerts.md#groupcacheloadsshed
      - alert: GroupcacheRemovesFail
        expr: |
          sum by (namespace, cluster, group) (rate(groupcache_removes_total{outcome!="ok"}[5m]))
            > 0.1 * sum by (namespace, cluster, group) (rate(groupcache_removes_total[5m]))
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "more than 10% of Removes for group {{ $labels.group }} of {{ $labels.namespace }}/{{ $labels.cluster }} are failing"
          runbook_url: docs/operations/alerts.md#groupcacheremovesfail
      # A deploy that changes values causes findings for up to one TTL, while a forgotten Remove recurs, however rarely it
      # is sampled. So this measures their duration, not their number. Each makes the inner query true for an hour, and
      # 15 steps need three separate findings, or a burst of an hour and a half.
      - alert: GroupcacheRemovesMissed
        expr: |
          count_over_time(
            (sum by (namespace, cluster, group) (increase(groupcache_audit_outcomes_total{outcome="missed"}[1h])) > 0)[1d:10m]
          ) >= 15
        labels: { severity: warning }
        annotations:
          summary: "values of group {{ $labels.group }} of {{ $labels.namespace }}/{{ $labels.cluster }} keep changing without a Remove: groupcachectl check names recent keys"
          runbook_url: docs/operations/alerts.md#groupcacheremovesmissed
      # A failover or the restart of a node restores the replicas in less time.
      - alert: GroupcacheReplicasMissing
        expr: max by (namespace, cluster, group) (groupcache_key_value_missing_replicas) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "group {{ $labels.group }} of {{ $labels.namespace }}/{{ $labels.cluster }} lacks replicas: another failure can lose entries"
          runbook_url: docs/operations/alerts.md#groupcachereplicasmissing
      # A write needs memory at all replicas of its key, so the fullest node counts.
      - alert: GroupcacheGroupFull
        expr: max by (namespace, cluster, group) (groupcache_key_value_utilization_percent) >= 90
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "group {{ $labels.group }} of {{ $labels.namespace }}/{{ $labels.cluster }} forbids eviction and is {{ $value }}% full: at 100% it rejects writes"
          runbook_url: docs/operations/alerts.md#groupcachegroupfull
