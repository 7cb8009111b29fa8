import org.apache.dubbo.config.ApplicationConfig;
import org.apache.dubbo.config.ProtocolConfig;
import org.apache.dubbo.config.ReferenceConfig;
import org.apache.dubbo.config.RegistryConfig;
import org.apache.dubbo.config.ServiceConfig;
import org.apache.dubbo.config.bootstrap.DubboBootstrap;
import org.apache.dubbo.rpc.RpcException;

/** `REGISTRY PORT` starts a provider. `REGISTRY` starts a consumer, which prints each answer. */
public class Greetings {
  public interface Greeter {
    String greet();
  }

  public static class Provider implements Greeter {
    public String greet() {
      return "hello from " + System.getProperty("name");
    }
  }

  public static void main(String[] args) throws Exception {
    ApplicationConfig application = new ApplicationConfig(args.length > 1 ? "provider" : "consumer");
    application.setQosEnable(false);
    DubboBootstrap dubbo = DubboBootstrap.getInstance().application(application);
    dubbo.registry(new RegistryConfig(args[0]));
    if (args.length > 1) {
      ServiceConfig<Greeter> service = new ServiceConfig<>();
      service.setInterface(Greeter.class);
      service.setRef(new Provider());
      dubbo.protocol(new ProtocolConfig("dubbo", Integer.parseInt(args[1])));
      dubbo.service(service).start().await();
      return;
    }
    ReferenceConfig<Greeter> reference = new ReferenceConfig<>();
    reference.setInterface(Greeter.class);
    reference.setCheck(false);
    dubbo.reference(reference).start();
    for (; ; Thread.sleep(500)) {
      try {
        System.out.println(reference.get().greet());
      } catch (RpcException error) {
        System.out.println(error.getMessage());
      }
    }
  }
}
