package app;

import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cloud.client.discovery.DiscoveryClient;
import org.springframework.core.env.Environment;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** Shows one property, and the ports of the healthy instances of the service "back". */
@SpringBootApplication
@RestController
public class App {
  @Autowired Environment environment;
  @Autowired DiscoveryClient discovery;

  @GetMapping("/")
  String show() {
    var ports = discovery.getInstances("back").stream().map(each -> each.getPort()).toList();
    return environment.getProperty("greeting") + " " + ports;
  }

  public static void main(String[] args) {
    SpringApplication.run(App.class, args);
  }
}
