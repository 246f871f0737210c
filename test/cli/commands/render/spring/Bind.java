import java.util.List;
import java.util.SortedMap;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.boot.env.PropertiesPropertySourceLoader;
import org.springframework.boot.env.PropertySourceLoader;
import org.springframework.boot.env.YamlPropertySourceLoader;
import org.springframework.core.env.MutablePropertySources;
import org.springframework.core.io.FileSystemResource;

/** Each argument is a list of files, lowest first. Prints what Spring Boot binds from them, on one line. */
public class Bind {
  public record Server(Integer port, String contextPath) {}

  public record User(String name, List<String> roles) {}

  public record Shop(
      Server server,
      List<String> hosts,
      List<String> zones,
      List<User> users,
      SortedMap<String, String> levels,
      SortedMap<String, String> routes,
      SortedMap<String, User> owners,
      SortedMap<Integer, String> errors) {}

  public static void main(String[] arguments) throws Exception {
    for (String files : arguments) {
      MutablePropertySources sources = new MutablePropertySources();
      for (String file : files.split(",")) {
        PropertySourceLoader loader =
            file.endsWith(".yaml") ? new YamlPropertySourceLoader() : new PropertiesPropertySourceLoader();
        loader.load(file, new FileSystemResource(file)).forEach(sources::addFirst);
      }
      System.out.println(new Binder(ConfigurationPropertySources.from(sources)).bind("shop", Shop.class).get());
    }
  }
}
