package example;

import io.github.seqsvr.SeqsvrClient;
import org.springframework.boot.ApplicationRunner;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.health.actuate.endpoint.HealthEndpoint;
import org.springframework.context.annotation.Bean;

/** Allocates one number, prints the health of seqsvr, and exits. */
@SpringBootApplication
public class Application {
    public static void main(String[] args) {
        SpringApplication.run(Application.class, args).close();
    }

    @Bean
    ApplicationRunner allocate(SeqsvrClient seqsvr, HealthEndpoint health) {
        return _ -> {
            System.out.println("allocated " + seqsvr.space("chat").alloc("spring").first());
            System.out.println("seqsvr is " + health.healthForPath("seqsvr").getStatus());
        };
    }
}
