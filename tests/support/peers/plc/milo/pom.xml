<?xml version="1.0" encoding="UTF-8"?>
<!-- Names the Eclipse Milo jars for the server in this folder. Nothing is built from it. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>forebay.tests</groupId>
    <artifactId>peers</artifactId>
    <version>1</version>
    <relativePath>../../pom.xml</relativePath>
  </parent>
  <artifactId>milo</artifactId>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.eclipse.milo</groupId>
      <artifactId>milo-sdk-server</artifactId>
      <version>1.2.1</version>
    </dependency>
  </dependencies>
</project>
