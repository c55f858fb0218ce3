# Accounts of the shop
globalWhiteRemoteAddresses:
  - 10.1.*.*
accounts:
  - accessKey: operator
    secretKey: 00123456
    admin: true
  - accessKey: billing
    secretKey: "s3cr3t: #1"
    whiteRemoteAddress: 192.168.0.1-20
    admin: false
    defaultTopicPerm: DENY
    defaultGroupPerm: SUB
    topicPerms:
      - orders=SUB
      - invoices=PUB|SUB
    groupPerms:
      - hr=DENY
