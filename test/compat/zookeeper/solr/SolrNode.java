import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Properties;
import org.apache.solr.cloud.MiniSolrCloudCluster;
import org.apache.solr.embedded.JettyConfig;
import org.apache.solr.embedded.JettySolrRunner;

/** One SolrCloud node on the port in its argument. Maven has Solr without its start script. */
public class SolrNode {
  public static void main(String[] args) throws Exception {
    Path home = Files.createDirectory(Path.of("solr-" + args[0]).toAbsolutePath());
    Files.writeString(home.resolve("solr.xml"), MiniSolrCloudCluster.DEFAULT_CLOUD_SOLR_XML);
    JettyConfig config = JettyConfig.builder().setPort(Integer.parseInt(args[0])).build();
    new JettySolrRunner(home.toString(), new Properties(), config).start();
    Thread.currentThread().join();
  }
}
