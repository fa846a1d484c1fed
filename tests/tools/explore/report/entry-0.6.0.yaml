# As version 0.6.0 printed it, for the objects of test_accept_objects.py. Its secrets are made up.
accept:
  - reason: known bug, not fixed yet
    symptom: "objects differ: ConfigMap default/settings: data.conf is \"mode=recovered\\nmax_connections=100\\nshared_buffers=128MB\\nlog_statement=none\\n…, but \"mode=normal\\nmax_connections=100\\nshared_buffers=128MB\\nlog_statement=none\\ntim… in the clean runs; ConfigMap default/settings: data.key is \"recovered\\n$${KEY}\\n$${KEY}\\nYr5hMf9DjE2lSg8A…, but \"normal\\n$${KEY}\\n$${KEY}\\nYr5hMf9DjE2lSg8AuT6… in the clean runs; ConfigMap default/settings: data.url is \"recovered pool=10 retries=3 mode=rw url=postgresql://shop:MadeUpForThisCase0123…, but \"normal pool=10 retries=3 mode=rw url=postgresql://shop:MadeUpForThisCase0123456… in the clean runs; Secret default/login: data.password is \"sha256:892918cc\", but \"sha256:7d6714ab\" in the clean runs"
    runs:
      - "down at op step 1"
