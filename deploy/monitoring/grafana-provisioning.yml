# Copy this file to /etc/grafana/provisioning/dashboards/, and grafana-dashboard.json to the directory below.
apiVersion: 1
providers:
  - name: tinykv
    type: file
    options:
      path: /var/lib/grafana/dashboards/tinykv
