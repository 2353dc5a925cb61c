CREATE STREAM IF NOT EXISTS orders WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='AVRO');
CREATE TABLE IF NOT EXISTS customers (id STRING PRIMARY KEY) WITH (KAFKA_TOPIC='customers', VALUE_FORMAT='JSON_SR');
CREATE STREAM IF NOT EXISTS clicks (page STRING, customer STRING) WITH (KAFKA_TOPIC='clicks', VALUE_FORMAT='JSON');

CREATE STREAM IF NOT EXISTS large_orders WITH (KAFKA_TOPIC='large-orders', VALUE_FORMAT='JSON') AS
  SELECT id, item, quantity FROM orders WHERE quantity >= 4;

CREATE TABLE IF NOT EXISTS revenue WITH (KAFKA_TOPIC='revenue', VALUE_FORMAT='JSON') AS
  SELECT c.country AS country, COUNT(*) AS sales, SUM(o.cents) AS cents
  FROM orders o JOIN customers c ON o.customer = c.id
  GROUP BY c.country;
