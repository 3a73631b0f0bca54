// The jar can live beside any version of the libraries that it contains.
package dev.groupcache;

import static org.assertj.core.api.Assertions.assertThat;

import java.io.File;
import java.io.IOException;
import java.lang.reflect.Executable;
import java.lang.reflect.Modifier;
import java.net.URISyntaxException;
import java.util.ArrayList;
import java.util.List;
import java.util.zip.ZipEntry;
import java.util.zip.ZipFile;
import org.junit.jupiter.api.Test;

class JarIT {
    @Test
    void everythingIsInItsOwnPackagesAndNothingIsNative() throws IOException, URISyntaxException {
        assertThat(files())
                .contains("META-INF/LICENSE", "META-INF/NOTICE")
                .noneMatch(name -> name.matches(".*\\.(so|dll|jnilib|dylib)|dev/groupcache/(driver|nodes)/.*"))
                .filteredOn(name -> !name.matches("dev/groupcache/.*|META-INF/services/dev\\.groupcache\\..*"))
                .allMatch(name -> name.matches("META-INF/(MANIFEST.MF|LICENSE|NOTICE|maven/.*)"));
    }

    @Test
    void thePublicApiNamesNoInternalType() throws IOException, URISyntaxException, ClassNotFoundException {
        List<Executable> members = new ArrayList<>();
        for (String file : files()) {
            if (file.matches("dev/groupcache/[^/]+\\.class")) {
                Class<?> type = Class.forName(file.replace(".class", "").replace('/', '.'));
                if (Modifier.isPublic(type.getModifiers())) {
                    members.addAll(List.of(type.getMethods()));
                    members.addAll(List.of(type.getConstructors()));
                }
            }
        }
        assertThat(members)
                .map(Executable::toGenericString)
                .isNotEmpty()
                .noneMatch(text -> text.contains(".internal."));
    }

    private static List<String> files() throws IOException, URISyntaxException {
        File jar = new File(
                Group.class.getProtectionDomain().getCodeSource().getLocation().toURI());
        try (ZipFile zip = new ZipFile(jar)) {
            return zip.stream()
                    .filter(entry -> !entry.isDirectory())
                    .map(ZipEntry::getName)
                    .toList();
        }
    }
}
