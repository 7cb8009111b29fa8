import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** `BROKERS TEXT` appends the text to two partitions, and prints all that they hold. */
public class Messages {
  public static void main(String[] args) throws Exception {
    Map<String, Object> config = Map.of("bootstrap.servers", args[0]);
    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      for (int number = 0; number < 2; number++) {
        long last = producer.send(new ProducerRecord<>("events", number, "", args[1])).get().offset();
        TopicPartition partition = new TopicPartition("events", number);
        consumer.assign(List.of(partition));
        consumer.seek(partition, 0);
        while (consumer.position(partition) <= last) {
          consumer.poll(Duration.ofSeconds(1)).forEach(each -> System.out.print(each.value() + " "));
        }
      }
    }
  }
}
