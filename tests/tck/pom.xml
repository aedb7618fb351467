<?xml version="1.0" encoding="UTF-8"?>
<!-- Names the broker that the TCK runs in. Nothing is built from it. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>forebay.tests</groupId>
    <artifactId>peers</artifactId>
    <version>1</version>
    <relativePath>../support/peers/pom.xml</relativePath>
  </parent>
  <artifactId>tck</artifactId>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>com.hivemq</groupId>
      <artifactId>hivemq-community-edition-embedded</artifactId>
      <version>2024.3</version>
    </dependency>
  </dependencies>
</project>
