// An application whose classes are in several modules.
package dev.groupcache.spring.shop;

import org.springframework.context.annotation.ComponentScan;

@ComponentScan(basePackages = "${modules}", useDefaultFilters = false, resourcePattern = "none")
public class Scanning {}
