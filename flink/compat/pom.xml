<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
         xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 https://maven.apache.org/xsd/maven-4.0.0.xsd">
    <modelVersion>4.0.0</modelVersion>

    <parent>
        <groupId>io.keelstate</groupId>
        <artifactId>keelstate-flink-parent</artifactId>
        <version>1.0.0</version>
    </parent>

    <!-- The tests in tests/crashtest compile these programs against Flink's distribution, and run them with the
         jar of one release or another. Maven only runs Checkstyle on them. -->
    <artifactId>keelstate-flink-compat</artifactId>
    <packaging>pom</packaging>
    <name>Programs of the compatibility tests</name>
</project>
