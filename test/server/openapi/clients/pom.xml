<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>weir</groupId><artifactId>openapi-generator</artifactId><version>1</version><packaging>pom</packaging>
  <build><plugins><plugin>
    <groupId>org.apache.maven.plugins</groupId><artifactId>maven-dependency-plugin</artifactId><version>3.11.0</version>
    <configuration>
      <artifact>org.openapitools:openapi-generator-cli:7.27.0</artifact>
      <stripVersion>true</stripVersion>
    </configuration>
  </plugin></plugins></build>
</project>
