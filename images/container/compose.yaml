# Forebay with PostgreSQL and a Grafana dashboard of the values. docs/install/container.md has the steps.
# It expects the files .env, admin-password, superuser-password, database-password, grafana-password
# and reader-password beside it.
x-logging: &logging
  driver: json-file
  options: {max-size: 10m, max-file: "3"}

services:
  forebay:
    image: forebay:0.11.0
    hostname: forebay
    restart: always
    logging: *logging
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    mem_limit: 384m  # with room for an output and an input
    stop_grace_period: 20s
    environment:
      FOREBAY_HOSTS: ${FOREBAY_HOSTS}
      FOREBAY_ADMIN_PASSWORD_FILE: /run/secrets/admin-password
    secrets: [admin-password]
    ports: ["8883:8883", "8443:8443"]  # add "1883:1883" for devices without TLS
    volumes: ["forebay:/data"]

  database:
    image: postgres:15
    restart: always
    logging: *logging
    environment:
      POSTGRES_DB: plant
      POSTGRES_PASSWORD_FILE: /run/secrets/superuser-password
    entrypoint: [/bin/sh, -c]
    command:
      - |
        cat >/docker-entrypoint-initdb.d/logins.sql <<'END'
        \set password `cat /run/secrets/database-password`
        CREATE USER plant PASSWORD :'password';
        GRANT CREATE ON SCHEMA public TO plant;
        \set password `cat /run/secrets/reader-password`
        CREATE USER grafana PASSWORD :'password';
        GRANT SELECT ON ALL TABLES IN SCHEMA public TO grafana;
        ALTER DEFAULT PRIVILEGES FOR ROLE plant IN SCHEMA public GRANT SELECT ON TABLES TO grafana;
        END
        exec docker-entrypoint.sh postgres
    secrets: [superuser-password, database-password, reader-password]
    volumes: ["database:/var/lib/postgresql/data"]

  grafana:
    image: grafana/grafana:11.6.0
    restart: always
    logging: *logging
    depends_on: [database]
    environment:
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/secrets/grafana-password
      GF_PATHS_PROVISIONING: /tmp/provisioning
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /tmp/dashboards/values.json
    entrypoint: [/bin/sh, -c]
    command:
      - |
        mkdir -p /tmp/provisioning/datasources /tmp/provisioning/dashboards /tmp/dashboards
        cat >/tmp/provisioning/datasources/plant.yaml <<'END'
        apiVersion: 1
        datasources:
          - name: plant
            uid: plant
            type: postgres
            url: database:5432
            user: grafana
            isDefault: true
            jsonData: {database: plant, sslmode: disable, postgresVersion: 1500, timeInterval: 1s}
            secureJsonData: {password: "$$__file{/run/secrets/reader-password}"}
        END
        cat >/tmp/provisioning/dashboards/plant.yaml <<'END'
        apiVersion: 1
        providers: [{name: plant, options: {path: /tmp/dashboards}}]
        END
        cat >/tmp/dashboards/values.json <<'END'
        {
          "uid": "forebay-values", "title": "Values", "schemaVersion": 39, "refresh": "10s",
          "time": {"from": "now-1h", "to": "now"},
          "templating": {"list": [
            {"name": "gateway", "type": "query", "datasource": {"uid": "plant"}, "refresh": 2,
             "query": "SELECT DISTINCT gateway FROM forebay_values_tags ORDER BY 1"},
            {"name": "machine", "type": "query", "datasource": {"uid": "plant"}, "refresh": 2,
             "query": "SELECT DISTINCT concat_ws(' / ', machine_group, coalesce(label, source)) AS __text, coalesce(machine, source) AS __value FROM forebay_values_catalog WHERE gateway = $${gateway:sqlstring} ORDER BY 1"}
          ]},
          "annotations": {"list": [
            {"name": "Gaps and interruptions", "enable": true, "iconColor": "red", "datasource": {"uid": "plant"},
             "target": {"refId": "A", "format": "table", "editorMode": "code", "rawQuery": true, "rawSql":
               "SELECT since AS time, coalesce(until, now()) AS timeend, kind || ': ' || cause AS text FROM forebay_values_gaps WHERE gateway = $${gateway:sqlstring} AND (machine IS NULL OR machine = $${machine:sqlstring}) AND NOT filled AND since <= $$__timeTo() AND coalesce(until, now()) >= $$__timeFrom() UNION ALL SELECT complete_until, now(), 'values may still be on their way' FROM forebay_values_complete WHERE gateway = $${gateway:sqlstring} AND complete_until < now() - interval '1 minute'"}}
          ]},
          "panels": [
            {"id": 1, "type": "timeseries", "title": "Numbers and states", "gridPos": {"x": 0, "y": 0, "w": 24, "h": 12},
             "datasource": {"uid": "plant"},
             "fieldConfig": {"defaults": {"custom": {"spanNulls": false, "lineInterpolation": "stepAfter"}}},
             "transformations": [{"id": "partitionByValues", "options": {"fields": ["metric"]}}],
             "targets": [{"refId": "A", "format": "table", "editorMode": "code", "rawSql":
               "SELECT $$__timeGroupAlias(moment, $$__interval), name AS metric, CASE WHEN bool_and(quality = 192) THEN avg(coalesce(value, value_bool::int)) END AS value FROM forebay_values_catalog, forebay_values_durations(gateway, source, name, $$__timeFrom(), $$__timeTo()), unnest(ARRAY[since, since + greatest(seconds - 0.001, 0) * interval '1 s']) AS moment WHERE gateway = $${gateway:sqlstring} AND coalesce(machine, source) = $${machine:sqlstring} AND since IS NOT NULL AND value_text IS NULL GROUP BY 1, 2 ORDER BY 1"}]},
            {"id": 2, "type": "table", "title": "Latest values", "gridPos": {"x": 0, "y": 12, "w": 24, "h": 12},
             "datasource": {"uid": "plant"},
             "targets": [{"refId": "A", "format": "table", "editorMode": "code", "rawSql":
               "SELECT name, coalesce(value_integer::text, value::text, value_bool::text, value_text) AS value, unit, quality, time FROM forebay_values_last LEFT JOIN forebay_values_machines USING (gateway, source) WHERE gateway = $${gateway:sqlstring} AND coalesce(machine, source) = $${machine:sqlstring} ORDER BY name"}]}
          ]
        }
        END
        exec /run.sh
    secrets: [grafana-password, reader-password]
    ports: ["127.0.0.1:3000:3000"]
    volumes: ["grafana:/var/lib/grafana"]

secrets:
  admin-password: {file: ./admin-password}
  superuser-password: {file: ./superuser-password}
  grafana-password: {file: ./grafana-password}
  database-password: {file: ./database-password}
  reader-password: {file: ./reader-password}

volumes:
  forebay:
  database:
  grafana:
