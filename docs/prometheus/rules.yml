# Alert rules for kodo. Give each cluster a scrape job of its own, whose name begins with "kodo".
# Every node reports the whole cluster, so the rules fold the nodes' answers into one alert.
groups:
  - name: kodo
    rules:
      - alert: KodoUnreachable
        expr: max by (job) (up{job=~"kodo.*"}) == 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "No node of {{ $labels.job }} answers" }
      - alert: KodoGroupDown
        expr: max by (job, group) (kodo_group_running) == 0
        for: 30s
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.group }} runs on no node" }
      - alert: KodoBalancerEmpty
        expr: max by (job, balancer) (kodo_server_state{state="up", emergency=""}) == 0
        for: 30s
        labels: { severity: critical }
        annotations: { summary: "No real server of {{ $labels.balancer }} is up" }
      - alert: KodoNodeDown
        expr: min by (job, node) (kodo_node_up) == 0
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.node }} is not a member" }
      - alert: KodoDegraded
        expr: min by (job) (kodo_healthy) == 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.job }} may not survive the next failure: see kodo status" }
      - alert: KodoFailover
        expr: sum by (job, group) (increase(kodo_failovers_total[10m])) > 0
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.group }} failed over: see kodo timeline" }
      - alert: KodoVolumeFull
        expr: max by (job, volume) (kodo_volume_used_ratio) > 0.9
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.volume }} is more than 90 % full" }
      - alert: KodoCertificateEnding
        expr: min by (job, proxy) (kodo_acme_certificate_expiry_timestamp_seconds) - time() < 24 * 3600
        for: 10m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.proxy }} has no certificate, or one that expires within a day: see kodo certificate" }
      - alert: KodoCertificateOrderFails
        expr: max by (job, proxy) (kodo_acme_failed_orders) > 0
        for: 1h
        labels: { severity: warning }
        annotations: { summary: "The certificate of {{ $labels.proxy }} cannot be ordered: see kodo certificate" }
