# The cache follows each change of its keys.
setup: [conclave kv put cache/colour red]
services:
  app: {run: python ../thin/aetcd_cache.py, ready: {http: "http://127.0.0.1:{port}/"}}
steps:
  - expect: curl -fsS 127.0.0.1:$APP_PORT/cache | grep -x 'cache/colour red'
  - exec: conclave kv put cache/size large
  - expect: curl -fsS 127.0.0.1:$APP_PORT/cache | grep -x 'cache/size large'
  - exec: conclave kv del cache/colour
  - expect: test "$(curl -fsS 127.0.0.1:$APP_PORT/cache)" = 'cache/size large'
