# Put in the address that this prints:
#   ctl token create program --name prometheus --ca-file wherry-ca.pem > wherry-token
rule_files: [wherry-rules.yml]
scrape_configs:
  - job_name: wherry
    scheme: https
    scrape_interval: 15s
    authorization: &token {type: Bearer, credentials_file: wherry-token}
    tls_config: &tls {ca_file: wherry-ca.pem}
    http_sd_configs:
      - url: https://ADDRESS:7420/metrics/targets
        authorization: *token
        tls_config: *tls
