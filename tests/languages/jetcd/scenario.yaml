setup: [conclave kv put balance 100]
services:
  bank:
    run: java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp '../../../.cache/languages/jetcd/jars/*' Bank
steps:
  - exec: conclave kv put deposits/salary 20
  - expect: test -z "$(conclave kv get --prefix deposits/)"
  - expect: conclave kv get balance | grep -x 120
