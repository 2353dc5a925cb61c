// Confluent's Java client with Avro, as Flink shades it: Client URL.

import java.util.*;
import java.util.concurrent.Callable;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.*;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.entities.*;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.exceptions.*;

public class Client {
  static final String SUBJECT = "java-value";
  static final String CUSTOMER = """
      {"type": "record", "name": "jv.Customer", "fields": [{"name": "name", "type": "string"}]}""";

  public static void main(String[] arguments) throws Exception {
    String url = arguments[0];
    SchemaRegistryClient writer = connect(url, "CLIENT"), reader = connect(url, "CLIENT");
    writer.register("java-customer", new AvroSchema(CUSTOMER));
    int first = writer.register(SUBJECT, order("int"));
    equal(reader.getSchemaById(first).canonicalString(), order("int").canonicalString());
    equal(reader.getId(SUBJECT, order("int")), first);

    equal(writer.updateCompatibility(SUBJECT, "BACKWARD_TRANSITIVE"), "BACKWARD_TRANSITIVE");
    equal(reader.getCompatibility(SUBJECT), "BACKWARD_TRANSITIVE");
    equal(writer.testCompatibility(SUBJECT, order("long")), true);
    equal(writer.testCompatibilityVerbose(SUBJECT, order("string")).get(0).contains("TYPE_MISMATCH"), true);
    int second = writer.register(SUBJECT, order("long"), true);
    rejected(409, () -> writer.register(SUBJECT, order("string")));
    equal(reader.getAllVersions(SUBJECT), List.of(1, 2));
    equal(reader.getLatestSchemaMetadata(SUBJECT).getId(), second);
    rejected(40401, () -> reader.getLatestSchemaMetadata("java-missing"));

    String imported = ":.java:imported";
    writer.setMode("IMPORT", imported);
    equal(writer.register(imported, new AvroSchema(CUSTOMER), 3, 700), 700);
    equal(reader.getSchemaBySubjectAndId(imported, 700).name(), "jv.Customer");

    if (System.getenv("DENIED_USER") != null) {
      rejected(40301, () -> connect(url, "DENIED").getSchemaById(first));
      rejected(40301, () -> connect(url, "DENIED").register(SUBJECT, order("int")));
    }
    System.out.println(first + " " + second);
  }

  static SchemaRegistryClient connect(String url, String login) {
    Map<String, String> env = System.getenv();
    return new CachedSchemaRegistryClient(url, 100, !env.containsKey("CLIENT_CA") ? Map.of() : Map.of(
        "schema.registry.ssl.truststore.type", "PEM",
        "schema.registry.ssl.truststore.location", env.get("CLIENT_CA"),
        "basic.auth.credentials.source", "USER_INFO",
        "basic.auth.user.info", env.get(login + "_USER") + ":" + env.get(login + "_PASSWORD")));
  }

  static AvroSchema order(String amount) {
    String text = """
        {"type": "record", "name": "jv.Order",
         "fields": [{"name": "customer", "type": "jv.Customer"}, {"name": "amount", "type": "%s"}]}""";
    List<SchemaReference> references = List.of(new SchemaReference("jv.Customer", "java-customer", 1));
    return new AvroSchema(text.formatted(amount), references, Map.of("jv.Customer", CUSTOMER), null);
  }

  static void equal(Object got, Object expected) {
    if (!got.equals(expected)) throw new AssertionError("got " + got + ", expected " + expected);
  }

  static void rejected(int code, Callable<?> call) throws Exception {
    try {
      throw new AssertionError("got " + call.call() + ", expected the error " + code);
    } catch (RestClientException error) {
      equal(error.getErrorCode(), code);
    }
  }
}
