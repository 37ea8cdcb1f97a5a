import java.util.Map;
import org.apache.kafka.common.errors.PolicyViolationException;
import org.apache.kafka.server.policy.AlterConfigPolicy;
import org.apache.kafka.server.policy.CreateTopicPolicy;

/**
 * Restricts topics named "managed.*" as a managed service does: no compression.type, and messages of up to 8 MiB.
 * Those named "managed.serverless.*" cannot have min.insync.replicas either.
 */
public class ManagedPolicy implements CreateTopicPolicy, AlterConfigPolicy {
  public void validate(CreateTopicPolicy.RequestMetadata request) {
    check(request.topic(), request.configs());
  }

  public void validate(AlterConfigPolicy.RequestMetadata request) {
    check(request.resource().name(), request.configs());
  }

  private static void check(String topic, Map<String, String> configs) {
    if (!topic.startsWith("managed.")) return;
    if (configs.containsKey("compression.type"))
      throw new PolicyViolationException("compression.type is not editable on this plan");
    if (topic.startsWith("managed.serverless.") && configs.containsKey("min.insync.replicas"))
      throw new PolicyViolationException("min.insync.replicas is not editable on this plan");
    if (Integer.parseInt(configs.getOrDefault("max.message.bytes", "0")) > 8388608)
      throw new PolicyViolationException("max.message.bytes is limited to 8388608 on this plan");
  }

  public void configure(Map<String, ?> configs) {}

  public void close() {}
}
