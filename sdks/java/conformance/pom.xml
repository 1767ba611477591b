<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>io.github.seqsvr</groupId>
    <artifactId>seqsvr-parent</artifactId>
    <version>0.0.0-dev</version>
  </parent>
  <artifactId>seqsvr-conformance</artifactId>
  <description>The driver for the suite in sdks/conformance. It is not released.</description>

  <dependencies>
    <dependency>
      <groupId>io.github.seqsvr</groupId>
      <artifactId>seqsvr-client</artifactId>
      <version>${project.version}</version>
    </dependency>
    <!-- For the benchmark. -->
    <dependency>
      <groupId>redis.clients</groupId>
      <artifactId>jedis</artifactId>
      <version>8.0.2</version>
    </dependency>
    <!-- For examples/Chat.java. -->
    <dependency>
      <groupId>org.postgresql</groupId>
      <artifactId>postgresql</artifactId>
      <version>42.7.15</version>
    </dependency>
  </dependencies>

  <build>
    <finalName>driver</finalName>
    <plugins>
      <plugin>
        <artifactId>maven-jar-plugin</artifactId>
        <configuration>
          <archive>
            <!-- The jar finds its dependencies in the local repository. -->
            <manifest>
              <addClasspath>true</addClasspath>
              <classpathLayoutType>repository</classpathLayoutType>
              <classpathPrefix>${settings.localRepository}</classpathPrefix>
            </manifest>
          </archive>
        </configuration>
      </plugin>
    </plugins>
  </build>
</project>
