<?xml version="1.0" encoding="UTF-8"?>
<!-- Names the Eclipse Tahu jars for the drivers in this folder. Nothing is built from it. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>forebay.tests</groupId>
    <artifactId>peers</artifactId>
    <version>1</version>
    <relativePath>../../support/peers/pom.xml</relativePath>
  </parent>
  <artifactId>tahu</artifactId>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.eclipse.tahu</groupId>
      <artifactId>tahu-host</artifactId>
      <version>1.0.21</version>
    </dependency>
    <dependency>
      <groupId>org.eclipse.tahu</groupId>
      <artifactId>tahu-edge</artifactId>
      <version>1.0.21</version>
    </dependency>
  </dependencies>
</project>
