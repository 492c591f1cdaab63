# Nomad's defaults, except that it spreads containers as Wherry and Swarm do, and contacts nothing outside the test.
disable_update_check = true

server {
  enabled          = true
  bootstrap_expect = 3
  default_scheduler_config {
    scheduler_algorithm = "spread"
  }
}

client {
  enabled           = true
  network_interface = "wire"
  options = {
    "fingerprint.allowlist" = "arch,cgroup,cpu,host,memory,network,nomad,signal,storage"
    "driver.allowlist"      = "docker"
  }
}

consul {
  auto_advertise   = false
  server_auto_join = false
  client_auto_join = false
}

plugin "docker" {
  config {
    # No registry has the image.
    gc {
      image = false
    }
  }
}
