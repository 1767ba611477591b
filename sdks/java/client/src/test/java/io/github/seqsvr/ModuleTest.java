package io.github.seqsvr;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.lang.module.ModuleDescriptor;
import java.lang.module.ModuleFinder;
import java.net.URISyntaxException;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.Test;

class ModuleTest {
    /** jlink refuses an automatic module. */
    @Test
    void clientIsAnExplicitModuleThatNeedsOnlyTheBase() throws URISyntaxException {
        Path classes = Path.of(SeqsvrClient.class.getProtectionDomain().getCodeSource().getLocation().toURI());
        ModuleDescriptor module = ModuleFinder.of(classes).find("io.github.seqsvr").orElseThrow().descriptor();
        assertEquals(List.of("java.base"), module.requires().stream().map(ModuleDescriptor.Requires::name).toList());
        assertEquals(List.of("io.github.seqsvr"), module.exports().stream().map(ModuleDescriptor.Exports::source).toList());
    }
}
