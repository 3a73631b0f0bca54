// Finds the packages that an application counts as its own.
package dev.groupcache.spring;

import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import org.springframework.beans.factory.annotation.AnnotatedBeanDefinition;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfigurationPackages;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.ComponentScan;
import org.springframework.context.annotation.ComponentScans;
import org.springframework.core.annotation.AnnotationAttributes;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotationMetadata;
import org.springframework.util.ClassUtils;
import org.springframework.util.StringUtils;

final class ScannedPackages {
    /** They would allow nearly every library, some of whose classes run code when they are read. */
    private static final Set<String> TOO_WIDE = Set.of("com", "io", "net", "org");

    private ScannedPackages() {}

    /** The package of its main class, and those that a {@code @ComponentScan} in that package names. */
    static List<String> of(ConfigurableListableBeanFactory beans, Environment environment) {
        List<String> own = AutoConfigurationPackages.has(beans) ? AutoConfigurationPackages.get(beans) : List.of();
        List<String> packages = new ArrayList<>(own);
        for (String name : beans.getBeanDefinitionNames()) {
            if (beans.getBeanDefinition(name) instanceof AnnotatedBeanDefinition bean
                    && bean.getFactoryMethodMetadata() == null
                    && own.stream()
                            .anyMatch(root -> bean.getMetadata().getClassName().startsWith(root + "."))) {
                for (String scanned : scannedBy(bean.getMetadata(), environment)) {
                    String plain = scanned.replaceFirst("(\\.\\*{0,2})+$", "");
                    if (!plain.contains("*") && !TOO_WIDE.contains(plain)) {
                        packages.add(plain);
                    }
                }
            }
        }
        return packages;
    }

    private static List<String> scannedBy(AnnotationMetadata type, Environment environment) {
        List<String> packages = new ArrayList<>();
        for (AnnotationAttributes scan :
                type.getMergedRepeatableAnnotationAttributes(ComponentScan.class, ComponentScans.class, true)) {
            for (String names : scan.getStringArray("basePackages")) {
                packages.addAll(List.of(StringUtils.tokenizeToStringArray(
                        environment.resolvePlaceholders(names),
                        ConfigurableApplicationContext.CONFIG_LOCATION_DELIMITERS)));
            }
            for (String member : scan.getStringArray("basePackageClasses")) {
                packages.add(ClassUtils.getPackageName(member));
            }
        }
        return packages;
    }
}
