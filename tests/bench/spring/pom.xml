<?xml version="1.0" encoding="UTF-8"?>
<!-- The benchmark of the Spring Boot starter against Spring Data Redis. It is not released. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>dev.groupcache</groupId>
    <artifactId>groupcache-parent</artifactId>
    <version>0.8.0</version>
    <relativePath>../../../client/java</relativePath>
  </parent>
  <artifactId>groupcache-spring-bench</artifactId>

  <properties>
    <seconds>3</seconds>
    <maven.install.skip>true</maven.install.skip>
    <maven.deploy.skip>true</maven.deploy.skip>
  </properties>

  <dependencyManagement>
    <dependencies>
      <dependency>
        <groupId>org.springframework.boot</groupId>
        <artifactId>spring-boot-dependencies</artifactId>
        <version>4.2.0</version>
        <type>pom</type>
        <scope>import</scope>
      </dependency>
    </dependencies>
  </dependencyManagement>

  <dependencies>
    <dependency>
      <groupId>dev.groupcache</groupId>
      <artifactId>groupcache-spring-boot-starter</artifactId>
      <version>${project.version}</version>
    </dependency>
    <dependency>
      <groupId>dev.groupcache</groupId>
      <artifactId>groupcache-client</artifactId>
      <version>${project.version}</version>
      <type>test-jar</type>
    </dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-starter-data-redis</artifactId>
    </dependency>
  </dependencies>

  <build>
    <plugins>
      <plugin>
        <groupId>org.codehaus.mojo</groupId>
        <artifactId>exec-maven-plugin</artifactId>
        <version>3.5.0</version>
        <configuration>
          <executable>java</executable>
          <arguments>
            <argument>-classpath</argument>
            <classpath/>
            <argument>dev.groupcache.bench.Compare</argument>
            <argument>${seconds}</argument>
          </arguments>
        </configuration>
      </plugin>
    </plugins>
  </build>
</project>
