groups:
  - name: wherry
    rules:
      - alert: WherryNoLeader
        expr: absent(wherry_server_leads == 1)
        for: 1m
      # The other rules are silent then, since their figures are missing.
      - alert: WherryUnreachable
        expr: absent(wherry_node_up)
        for: 1m
      - alert: WherryServerDown
        expr: up{job="wherry", role="server"} == 0
        for: 1m
      - alert: WherryEngineDown
        expr: wherry_node_engine_up == 0
        for: 1m
      - alert: WherrySlowDisk
        expr: wherry_raft_sync_p99_seconds > 0.1
        for: 10m
      - alert: WherryNodeDown
        expr: wherry_node_up == 0
        for: 1m
      - alert: WherryReplicasMissing
        expr: wherry_service_replicas_ready < wherry_service_replicas_desired
        for: 5m
      - alert: WherryCrashLoop
        expr: increase(wherry_task_restarts_total[15m]) > 3
        for: 1m
      - alert: WherryNearMemoryLimit
        expr: container_memory_working_set_bytes / (container_spec_memory_limit_bytes > 0) > 0.9
        for: 5m
