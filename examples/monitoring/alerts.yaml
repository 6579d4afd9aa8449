# Alert rules for Prometheus. Name this file under `rule_files`. docs/guides/daemon.md, "Metrics", says what to scrape.
# Each manager reports the whole cluster, so the rules take the maximum over the managers.
groups:
  - name: weft
    rules:
      - alert: WeftNodeNotReady
        expr: max by (state) (weft_cluster_nodes{state!="ready"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Nodes that are {{ $labels.state }}: {{ $value }}. See weft node ls."
      - alert: WeftNoQuorum
        expr: weft_cluster_quorum == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The manager {{ $labels.instance }} takes no changes. Run weft doctor there."
      - alert: WeftNodeWithoutManager
        expr: weft_cluster_connected == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reaches no manager. Run weft doctor there."
      - alert: WeftPortLost
        expr: max by (from, to, port) (weft_probe_lost) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.port }} from {{ $labels.from }} to {{ $labels.to }} is lost. See weft status."
      - alert: WeftTasksMissing
        expr: max by (service) (weft_service_tasks_desired - weft_service_tasks_running) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Tasks that {{ $labels.service }} lacks: {{ $value }}. See weft service ps {{ $labels.service }}."
      - alert: WeftUpdatePaused
        expr: max by (service) (weft_service_update_paused) > 0
        labels: { severity: warning }
        annotations:
          summary: "The update of {{ $labels.service }} is paused. See weft service ps {{ $labels.service }}."
      - alert: WeftPublishedPortClosed
        expr: max by (service) (weft_service_port_problems) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "A published port of {{ $labels.service }} does not work. See weft service ps {{ $labels.service }}."
      # A node renews its certificate long before that, if it reaches a manager. With a short --cert-expiry, choose a shorter time.
      - alert: WeftCertificateExpiresSoon
        expr: weft_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within a week. Run weft doctor there."
      - alert: WeftJobFailing
        expr: weft_jobs_failing > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "On {{ $labels.instance }}, the job {{ $labels.name }} fails. Run weft doctor there."
      - alert: WeftRepairsAgainAndAgain
        expr: increase(weft_repairs_total[30m]) > 5
        labels: { severity: warning }
        annotations:
          summary: "Another program keeps changing weft's links or rules on {{ $labels.instance }}. See weft events."
