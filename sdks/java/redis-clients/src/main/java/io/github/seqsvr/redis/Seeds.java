package io.github.seqsvr.redis;

import java.util.List;
import java.util.function.Function;
import org.redisson.api.RAtomicLong;
import org.redisson.api.RedissonClient;
import org.redisson.client.codec.LongCodec;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.core.RedisTemplate;
import org.springframework.data.redis.core.StringRedisTemplate;
import org.springframework.data.redis.support.atomic.RedisAtomicLong;

/** Tries the frameworks' ways to seed a counter, each on its own key, and prints "seed NAME RESULTS". */
final class Seeds {
    private Seeds() {
    }

    static void spring(RedisConnectionFactory factory) {
        var values = new StringRedisTemplate(factory).opsForValue();
        attempt("Spring.set", key -> {
            values.set(key, "5000");
            return List.of(values.increment(key), values.increment(key, 10), values.get(key));
        });
        attempt("Spring.setIfAbsent", key -> List.of(
            values.setIfAbsent(key, "5000"), values.setIfAbsent(key, "9000"), values.increment(key)));
        attempt("Spring.serialized", key -> {
            RedisTemplate<Object, Object> objects = new RedisTemplate<>();
            objects.setConnectionFactory(factory);
            objects.afterPropertiesSet();
            return objects.opsForValue().setIfAbsent(key, 5000L);
        });
        attempt("RedisAtomicLong.new", key -> {
            RedisAtomicLong counter = new RedisAtomicLong(key, factory);
            return List.of(counter.get(), counter.incrementAndGet(), new RedisAtomicLong(key, factory).addAndGet(10));
        });
        attempt("RedisAtomicLong.initialValue", key -> {
            RedisAtomicLong counter = new RedisAtomicLong(key, factory, 5000);
            return List.of(counter.incrementAndGet(), counter.getAndSet(6000), counter.getAndIncrement());
        });
        attempt("RedisAtomicLong.lower", key -> {
            new RedisAtomicLong(key, factory, 5000).incrementAndGet();
            return new RedisAtomicLong(key, factory, 5000);
        });
        attempt("RedisAtomicLong.compareAndSet", key -> new RedisAtomicLong(key, factory).compareAndSet(0, 5000));
    }

    static void redisson(RedissonClient client) {
        attempt("RAtomicLong.set", key -> {
            RAtomicLong counter = client.getAtomicLong(key);
            counter.set(5000);
            return List.of(counter.incrementAndGet(), counter.getAndAdd(10), counter.getAndSet(6000), counter.get());
        });
        attempt("RAtomicLong.compareAndSet", key -> {
            RAtomicLong counter = client.getAtomicLong(key);
            return List.of(counter.isExists(), counter.compareAndSet(0, 5000), counter.compareAndSet(0, 9000),
                counter.incrementAndGet());
        });
        attempt("RAtomicLong.setIfLess", key -> client.getAtomicLong(key).setIfLess(5000, 5000));
        attempt("RBucket.setIfAbsent", key -> List.of(
            client.getBucket(key, LongCodec.INSTANCE).setIfAbsent(5000L), client.getAtomicLong(key).incrementAndGet()));
        attempt("RIdGenerator.tryInit", key -> client.getIdGenerator(key).tryInit(5000, 10));
    }

    private static void attempt(String name, Function<String, Object> calls) {
        try {
            System.out.println("seed " + name + " " + calls.apply(name));
        } catch (RuntimeException failure) {
            Throwable cause = failure;
            while (cause.getCause() != null && !String.valueOf(cause.getMessage()).matches("(ERR|FAILED|EXECABORT) .*")) {
                cause = cause.getCause();
            }
            System.out.println("seed " + name + " throws " + cause.getMessage());
        }
    }
}
