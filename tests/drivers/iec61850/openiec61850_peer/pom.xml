<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>gateway.tests</groupId>
  <artifactId>openiec61850-peer</artifactId>
  <version>1</version>
  <!-- The project is now called IEC61850bean. Its server sends only unbuffered reports. -->
  <dependencies>
    <dependency>
      <groupId>com.beanit</groupId>
      <artifactId>openiec61850</artifactId>
      <version>1.8.0</version>
    </dependency>
  </dependencies>
</project>
