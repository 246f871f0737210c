encrypt: ['*password']
layers:
  /shop/common/: { file: common.yaml, partial: true, schema: schema.json }
  /shop/production/:
    file: production.yaml
    base: /shop/common/
    recipients: [age1dafc9hedyfw7kpre9h2rw002pywnm6ap3wxxdcwhw8stfpkfqvvq8utuk7]
  /mail/:
    file: mail.properties
    recipients: [age1dafc9hedyfw7kpre9h2rw002pywnm6ap3wxxdcwhw8stfpkfqvvq8utuk7]
  /users/:
    file: users.json
    recipients: [age1dafc9hedyfw7kpre9h2rw002pywnm6ap3wxxdcwhw8stfpkfqvvq8utuk7]
