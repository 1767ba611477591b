<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>io.github.seqsvr</groupId>
    <artifactId>seqsvr-parent</artifactId>
    <version>0.0.0-dev</version>
  </parent>
  <artifactId>seqsvr-client</artifactId>
  <name>seqsvr client</name>

  <build>
    <resources>
      <resource>
        <directory>../../../client/msglog</directory>
        <includes>
          <include>postgresql.sql</include>
        </includes>
        <targetPath>META-INF/seqsvr</targetPath>
      </resource>
    </resources>
    <plugins>
      <!-- The tests use parts of the JDK that the module does not require, so they run on the class path. -->
      <plugin>
        <artifactId>maven-compiler-plugin</artifactId>
        <executions>
          <execution>
            <id>default-testCompile</id>
            <configuration>
              <useModulePath>false</useModulePath>
            </configuration>
          </execution>
        </executions>
      </plugin>
      <plugin>
        <artifactId>maven-surefire-plugin</artifactId>
        <configuration>
          <useModulePath>false</useModulePath>
        </configuration>
      </plugin>
      <plugin>
        <artifactId>maven-source-plugin</artifactId>
      </plugin>
      <plugin>
        <artifactId>maven-javadoc-plugin</artifactId>
      </plugin>
    </plugins>
  </build>
</project>
