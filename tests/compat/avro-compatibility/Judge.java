import java.io.*;
import java.nio.charset.StandardCharsets;
import java.util.*;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.CompatibilityChecker;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.*;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.node.*;
import org.apache.flink.avro.shaded.org.apache.avro.*;
import org.apache.flink.avro.shaded.org.apache.avro.generic.*;
import org.apache.flink.avro.shaded.org.apache.avro.io.*;

/** Confluent's side: one JSON line out for each case on standard input. */
public class Judge {
    static final ObjectMapper JSON = new ObjectMapper();

    public static void main(String[] args) throws IOException {
        var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        try (var out = new PrintWriter(System.out, false, StandardCharsets.UTF_8)) {
            for (String line; (line = in.readLine()) != null; ) out.println(verdict(JSON.readTree(line)));
        }
    }

    static ObjectNode verdict(JsonNode test) throws IOException {
        ObjectNode verdict = JSON.createObjectNode();
        var references = Map.of("dependency", test.get("dependency").asText());
        AvroSchema reader, writer;
        try {
            reader = new AvroSchema(test.get("reader").asText(), List.of(), references, null);
            writer = new AvroSchema(test.get("writer").asText(), List.of(), references, null);
        } catch (RuntimeException invalid) {
            return verdict.put("parses", false);
        }
        verdict.put("parses", true);
        List<String> errors = CompatibilityChecker.BACKWARD_CHECKER.isCompatible(reader, List.of(writer));
        verdict.put("compatible", errors.isEmpty());
        verdict.put("canonical", reader.canonicalString());
        // normalize() would move a type without a namespace into the enclosing one, which changes the schema.
        if (!reader.canonicalString().contains("\"namespace\":\"\"")) {
            verdict.put("normalized", reader.normalize().canonicalString());
        }
        reasons(reader.rawSchema(), writer.rawSchema(), verdict.putArray("reasons"));
        if (test.has("value")) exchange(writer.rawSchema(), test, verdict);
        return verdict;
    }

    static void reasons(Schema reader, Schema writer, ArrayNode reasons) {
        try {
            var result = SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getResult();
            for (var found : result.getIncompatibilities()) {
                reasons.addArray().add(found.getType().name()).add(found.getLocation());
            }
        } catch (AvroRuntimeException e) {
            if (!e.getMessage().contains("matches multiple fields")) throw e;
            reasons.addArray().add("AMBIGUOUS_FIELD_ALIAS").add("/");
        }
    }

    /** Reads our payload, and writes the same value in small blocks with sizes. */
    static void exchange(Schema schema, JsonNode test, ObjectNode verdict) throws IOException {
        var reader = new GenericDatumReader<Object>(schema);
        Object value = reader.read(null, DecoderFactory.get().jsonDecoder(schema, test.get("value").asText()));
        BinaryDecoder ours = DecoderFactory.get().binaryDecoder(test.get("payload").binaryValue(), null);
        verdict.put("reads", Objects.equals(value, reader.read(null, ours)) && ours.isEnd());
        var writer = new GenericDatumWriter<Object>(schema) {
            @Override
            protected Iterable<Map.Entry<Object, Object>> getMapEntries(Object map) {
                return new TreeMap<Object, Object>((Map<?, ?>) map).entrySet();
            }
        };
        var payload = new ByteArrayOutputStream();
        Encoder encoder = new EncoderFactory().configureBlockSize(64).blockingBinaryEncoder(payload, null);
        writer.write(value, encoder);
        encoder.flush();
        verdict.put("payload", payload.toByteArray());
    }
}
