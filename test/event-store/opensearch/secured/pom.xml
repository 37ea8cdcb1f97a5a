<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>weir</groupId><artifactId>opensearch-secured</artifactId><version>1</version><packaging>pom</packaging>
  <dependencies>
    <!-- The plugin expects it from a module that this distribution lacks. -->
    <dependency><groupId>org.apache.commons</groupId><artifactId>commons-collections4</artifactId><version>4.4</version></dependency>
  </dependencies>
  <build><plugins><plugin>
    <groupId>org.apache.maven.plugins</groupId><artifactId>maven-dependency-plugin</artifactId><version>3.11.0</version>
    <configuration>
      <markersDirectory>${folder}</markersDirectory>
      <artifactItems>
        <artifactItem>
          <groupId>org.opensearch.distribution.integ-test-zip</groupId><artifactId>opensearch</artifactId>
          <version>3.4.0</version><type>zip</type>
          <outputDirectory>${folder}</outputDirectory>
        </artifactItem>
        <artifactItem>
          <groupId>org.opensearch.plugin</groupId><artifactId>opensearch-security</artifactId>
          <version>3.4.0.0</version><type>zip</type>
          <outputDirectory>${folder}/opensearch-3.4.0/plugins/opensearch-security</outputDirectory>
        </artifactItem>
      </artifactItems>
    </configuration>
  </plugin></plugins></build>
</project>
