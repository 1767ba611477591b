package io.github.seqsvr.redis;

import io.lettuce.core.ReadFrom;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.masterreplica.MasterReplica;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import java.util.function.ToLongFunction;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;
import org.redisson.config.ConstantDelay;
import org.redisson.config.ReadMode;
import org.redisson.config.SentinelServersConfig;
import org.springframework.data.redis.connection.RedisConfiguration;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.RedisSentinelConfiguration;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceClientConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.StringRedisTemplate;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.JedisClientConfig;
import redis.clients.jedis.RedisSentinelClient;
import redis.clients.jedis.SslOptions;

/** Connects each client over TLS, with the settings of docs/reference/redis.md. Plain mode uses the first node. */
record Clients(List<HostAndPort> nodes, String token, int timeoutMillis) {
    private static final String MASTER = "mymaster";

    /** Returns, by CLIENT/MODE, a way to connect and get the client's INCR. */
    Map<String, Supplier<ToLongFunction<String>>> all() {
        Map<String, Supplier<ToLongFunction<String>>> all = new LinkedHashMap<>();
        for (boolean sentinel : List.of(false, true)) {
            String mode = sentinel ? "/sentinel" : "/plain";
            all.put("Jedis" + mode, () -> jedis(sentinel));
            all.put("Lettuce" + mode, () -> lettuce(sentinel));
            all.put("Redisson" + mode, () -> {
                RedissonClient client = redisson(sentinel);
                return key -> client.getAtomicLong(key).incrementAndGet();
            });
            all.put("Spring" + mode, () -> new StringRedisTemplate(spring(sentinel)).opsForValue()::increment);
        }
        return all;
    }

    private Duration timeout() {
        return Duration.ofMillis(timeoutMillis);
    }

    private ToLongFunction<String> jedis(boolean sentinel) {
        JedisClientConfig config = DefaultJedisClientConfig.builder().password(token)
            .sslOptions(SslOptions.builder().build()).build();
        if (!sentinel) {
            return redis.clients.jedis.RedisClient.builder().hostAndPort(nodes.get(0)).clientConfig(config).build()::incr;
        }
        return RedisSentinelClient.builder().masterName(MASTER).sentinels(new LinkedHashSet<>(nodes))
            .clientConfig(config).sentinelClientConfig(config).build()::incr;
    }

    private ToLongFunction<String> lettuce(boolean sentinel) {
        RedisClient client = RedisClient.create();
        if (!sentinel) {
            return client.connect(uri(nodes.get(0))).sync()::incr;
        }
        RedisURI.Builder uri = RedisURI.builder().withSentinelMasterId(MASTER);
        nodes.forEach(node -> uri.withSentinel(uri(node)));
        uri.withSsl(true).withPassword(token.toCharArray()).withTimeout(timeout());
        return MasterReplica.connect(client, StringCodec.UTF8, uri.build()).sync()::incr;
    }

    private RedisURI uri(HostAndPort node) {
        return RedisURI.Builder.redis(node.getHost(), node.getPort())
            .withSsl(true).withPassword(token.toCharArray()).withTimeout(timeout()).build();
    }

    RedissonClient redisson(boolean sentinel) {
        Config config = new Config().setPassword(token);
        if (!sentinel) {
            config.useSingleServer().setAddress("rediss://" + nodes.get(0))
                .setTimeout(timeoutMillis).setConnectTimeout(timeoutMillis).setConnectionMinimumIdleSize(2);
            return Redisson.create(config);
        }
        SentinelServersConfig servers = config.useSentinelServers().setMasterName(MASTER).setSentinelPassword(token);
        servers.setReadMode(ReadMode.MASTER).setTimeout(timeoutMillis).setConnectTimeout(timeoutMillis)
            .setRetryDelay(new ConstantDelay(Duration.ofMillis(500))).setMasterConnectionMinimumIdleSize(2);
        nodes.forEach(node -> servers.addSentinelAddress("rediss://" + node));
        return Redisson.create(config);
    }

    RedisConnectionFactory spring(boolean sentinel) {
        var client = LettuceClientConfiguration.builder().commandTimeout(timeout()).useSsl().and();
        RedisConfiguration servers;
        if (sentinel) {
            RedisSentinelConfiguration sentinels = new RedisSentinelConfiguration().master(MASTER);
            nodes.forEach(node -> sentinels.sentinel(node.getHost(), node.getPort()));
            sentinels.setPassword(token);
            sentinels.setSentinelPassword(token);
            servers = sentinels;
            client.readFrom(ReadFrom.UPSTREAM);
        } else {
            HostAndPort first = nodes.get(0);
            RedisStandaloneConfiguration server = new RedisStandaloneConfiguration(first.getHost(), first.getPort());
            server.setPassword(token);
            servers = server;
        }
        LettuceConnectionFactory factory = new LettuceConnectionFactory(servers, client.build());
        factory.afterPropertiesSet();
        return factory;
    }
}
