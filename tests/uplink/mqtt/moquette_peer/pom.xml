<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>gateway.tests</groupId>
  <artifactId>moquette-peer</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>io.moquette</groupId>
      <artifactId>moquette-broker</artifactId>
      <version>0.17</version>
    </dependency>
  </dependencies>
</project>
