package io.github.seqsvr;

import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.Jedis;
import redis.clients.jedis.Pipeline;
import redis.clients.jedis.Response;

/** The benchmark with Jedis, where each caller has a connection and pipelines INCR and WAIT. */
final class RedisBench {
    private RedisBench() {}

    @SuppressWarnings("deprecation") // Jedis's SslOptions replace the socket factory, but cannot read a PEM file.
    static Map<String, Object> run(Json command) {
        DefaultJedisClientConfig.Builder config = DefaultJedisClientConfig.builder().timeoutMillis(10_000);
        if (command.has("ca")) {
            Tls tls = new Tls(SeqsvrClient.builder().caFile(Path.of(command.text("ca"))));
            config.ssl(true).sslSocketFactory(tls.socketFactory());
        }
        List<Jedis> connections = new ArrayList<>();
        try {
            return new Bench(command).blocking(key -> {
                Jedis jedis = new Jedis(HostAndPort.from(command.text("addr")), config.build());
                connections.add(jedis);
                return () -> {
                    Pipeline pipeline = jedis.pipelined();
                    List<Response<Long>> replies = List.of(pipeline.incr(key), pipeline.waitReplicas(1, 1000));
                    pipeline.sync();
                    replies.forEach(Response::get);
                };
            });
        } finally {
            connections.forEach(Jedis::close);
        }
    }
}
