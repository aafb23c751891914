package app;

import java.util.Map;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.RestController;

@RestController
class Greetings {
    @GetMapping("/hello/{name}")
    Map<String, String> greet(@PathVariable String name) {
        return Map.of("greeting", "Hello, " + name);
    }
}
