# The shop of docs/guides/config-in-git.md, with a third environment and a stricter schema.
# Replace each RECIPIENT here, and each TOKEN in the other files.
name: shop
schema: schema.json
encrypt: ['*password', '*Password', '*PASSWORD', '*_TOKEN', mailToken]
layers:
  /shop/common/:
    file: common.yaml
    partial: true
  /shop/development/:
    file: development.yaml
    base: /shop/common/
    recipients: [RECIPIENT]
  /shop/staging/:
    file: staging.yaml
    base: /shop/common/
    recipients: [RECIPIENT]
  /shop/production/:
    file: production.yaml
    base: /shop/common/
    recipients: [RECIPIENT]
  /shop/canary/:
    file: canary.yaml
    base: /shop/production/
