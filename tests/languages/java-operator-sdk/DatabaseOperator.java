import io.fabric8.kubernetes.api.model.ConfigMap;
import io.fabric8.kubernetes.api.model.ConfigMapBuilder;
import io.fabric8.kubernetes.api.model.Namespaced;
import io.fabric8.kubernetes.api.model.ObjectMeta;
import io.fabric8.kubernetes.api.model.ObjectMetaBuilder;
import io.fabric8.kubernetes.client.CustomResource;
import io.fabric8.kubernetes.model.annotation.Group;
import io.fabric8.kubernetes.model.annotation.Version;
import io.javaoperatorsdk.operator.Operator;
import io.javaoperatorsdk.operator.api.config.informer.InformerEventSourceConfiguration;
import io.javaoperatorsdk.operator.api.reconciler.Context;
import io.javaoperatorsdk.operator.api.reconciler.ControllerConfiguration;
import io.javaoperatorsdk.operator.api.reconciler.EventSourceContext;
import io.javaoperatorsdk.operator.api.reconciler.Reconciler;
import io.javaoperatorsdk.operator.api.reconciler.UpdateControl;
import io.javaoperatorsdk.operator.processing.event.source.EventSource;
import io.javaoperatorsdk.operator.processing.event.source.informer.InformerEventSource;
import java.util.List;

/**
 * Gives each Database a ConfigMap with its size, and reports that size in the status.
 *
 * <p>With BUG=create-twice, the operator assumes that a Database without a status has no ConfigMap.
 */
@ControllerConfiguration
public class DatabaseOperator implements Reconciler<DatabaseOperator.Database> {
  public record Spec(int size) {}

  public record Status(int size) {}

  @Group("example.com")
  @Version("v1")
  @SuppressWarnings("serial")
  public static class Database extends CustomResource<Spec, Status> implements Namespaced {}

  public static void main(String[] arguments) {
    var operator = new Operator();
    operator.register(new DatabaseOperator());
    operator.start();
  }

  @Override
  public List<EventSource<?, Database>> prepareEventSources(EventSourceContext<Database> context) {
    var owned = InformerEventSourceConfiguration.from(ConfigMap.class, Database.class).build();
    return List.of(new InformerEventSource<>(owned, context));
  }

  @Override
  public UpdateControl<Database> reconcile(Database database, Context<Database> context) {
    int size = database.getSpec().size();
    var settings =
        new ConfigMapBuilder()
            .withMetadata(namedAfter(database))
            .addToData("size", String.valueOf(size))
            .build();
    settings.addOwnerReference(database);
    if ("create-twice".equals(System.getenv("BUG")) && database.getStatus() == null) {
      context.resourceOperations().create(settings);
    } else {
      context.resourceOperations().serverSideApply(settings);
    }

    var patch = new Database();
    patch.setMetadata(namedAfter(database));
    patch.setStatus(new Status(size));
    return UpdateControl.patchStatus(patch);
  }

  private static ObjectMeta namedAfter(Database database) {
    return new ObjectMetaBuilder()
        .withNamespace(database.getMetadata().getNamespace())
        .withName(database.getMetadata().getName())
        .build();
  }
}
