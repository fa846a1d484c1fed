replicas: 2
password: first-password
